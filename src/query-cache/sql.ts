/** Quotes text for SQL. Neither a migration nor a query of several statements can have parameters. */

export function identifier(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

/** Quotes a string so that it doesn't depend on `standard_conforming_strings`, and can't end a dollar-quoted block. */
export function literal(text: string): string {
  const escaped = text.replaceAll("'", "''").replaceAll("\\", "\\\\").replaceAll("$", "\\044");
  return escaped.includes("\\") ? `E'${escaped}'` : `'${escaped}'`;
}

export function textArray(texts: Iterable<string>): string {
  return `ARRAY[${Array.from(texts, literal).join(", ")}]::text[]`;
}

/** An SQL expression for a short hash of the expression `text`. Servers in FIPS mode have no `md5`. */
export function digest(text: string): string {
  return `left(encode(sha256(convert_to(${text}, getdatabaseencoding())), 'hex'), 16)`;
}
