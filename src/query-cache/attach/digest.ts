import { hash } from "node:crypto";

/** The hash is cryptographic because an application's users choose statement parameters, and could craft collisions. */
export function digestOf(text: string): string {
  return hash("sha256", text, "base64url");
}
