/** Finds the string constants in a downloaded package without executing it. */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { extname, join } from "node:path";
import { parseSync, Visitor } from "rolldown/utils";

/** Searches only the files that contain a Redis call. A Lua file counts as one constant. */
export function stringLiteralsIn(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true }).flatMap((entry) => {
    const read = readers[extname(entry.name)];
    if (read === undefined || !entry.isFile()) return [];
    const bytes = readFileSync(join(entry.parentPath, entry.name));
    return bytes.includes("redis.call") || bytes.includes("server.call") ? read(bytes) : [];
  });
}

const readers: Readonly<Record<string, (bytes: Buffer) => string[]>> = {
  ".lua": (bytes) => [String(bytes)],
  ".js": inJavaScript,
  ".cjs": inJavaScript,
  ".py": inPython,
  ".class": inClassFile,
};

function inJavaScript(bytes: Buffer): string[] {
  const found: string[] = [];
  /** Earlier strings, which a template may interpolate. */
  const constants = new Map<string, string | undefined>();
  new Visitor({
    Literal({ value }) {
      if (typeof value === "string") found.push(value);
    },
    TemplateLiteral({ quasis, expressions }) {
      const values = expressions.map((node) => (node.type === "Identifier" ? constants.get(node.name) : ""));
      found.push(quasis.map(({ value }, i) => `${value.cooked}${values[i] ?? ""}`).join(""));
    },
    "VariableDeclarator:exit"({ id, init }) {
      if (id.type === "Identifier" && init?.type === "TemplateLiteral") constants.set(id.name, found.at(-1));
    },
  }).visit(parseSync("module.js", String(bytes)).program);
  return found;
}

function inPython(input: Buffer): string[] {
  const program = `
import ast, json, sys
nodes = ast.walk(ast.parse(sys.stdin.buffer.read()))
print(json.dumps([n.value for n in nodes if isinstance(n, ast.Constant) and isinstance(n.value, str)]))`;
  return JSON.parse(execFileSync("python3", ["-c", program], { input, encoding: "utf8" }));
}

/** A constant is the byte 1, a 16-bit length and the text. This also finds false ones, which match no script's hash. */
function inClassFile(bytes: Buffer): string[] {
  const found: string[] = [];
  for (let at = 0; at + 3 < bytes.length; at++) {
    if (bytes[at] === 1) found.push(bytes.toString("latin1", at + 3, at + 3 + bytes.readUInt16BE(at + 1)));
  }
  return found;
}
