/** The schemas that the application uses. ringcache stores nothing there, but they tell environments apart. */

/**
 * Columns for {@link applicationSchemaOf}. The reset value reflects `options` and the defaults of the role and the
 * database, but not what another client has set in a pooled session.
 */
export const searchPathColumns = `(SELECT reset_val FROM pg_settings WHERE name = 'search_path') AS search_path,
  (SELECT nspname FROM pg_namespace WHERE nspname = current_user) AS user_schema`;

/** Gives equivalent spellings one value. `inUrl` and `ofServer` are search paths; `userSchema` is what `$user` means. */
export function applicationSchemaOf(inUrl: string, ofServer: string, userSchema: string): string {
  const namesIn = (path: string): string[] =>
    Array.from(
      path.matchAll(/"((?:[^"]|"")*)"|[^\s,]+/g),
      ([bare, quoted]) => quoted?.replaceAll('""', '"') ?? bare.toLowerCase(),
    )
      .map((name) => (name === "$user" ? userSchema : name))
      .filter((name) => name !== "");
  const [given, usual] = [namesIn(inUrl), namesIn(ofServer)];
  // `schema=public` only repeats the start of a default such as `public, extensions`.
  const names = given.every((name, index) => name === usual[index]) ? usual : given;
  return names.filter((name, index) => index === 0 || name !== "public").join(",") || "public";
}
