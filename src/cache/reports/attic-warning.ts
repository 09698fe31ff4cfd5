/** The one warning of a node that `ringcache status` shows whichever node it asks. */
const prefix = "the attic of ";

export function atticWarning(node: string): string {
  return `${prefix}${node} holds data that isn't served: see \`ringcache inspect DIR/attic\``;
}

export function isAtticWarning(warning: string): boolean {
  return warning.startsWith(prefix);
}
