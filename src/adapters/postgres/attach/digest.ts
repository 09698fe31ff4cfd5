import { hash } from "node:crypto";

/** A cryptographic hash, because an application's users choose its parameters. */
export function digestOf(text: string): string {
  return hash("sha256", text, "base64url");
}
