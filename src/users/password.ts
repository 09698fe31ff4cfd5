/** Stored passwords are scrypt hashes in the PHC string format (https://github.com/P-H-C/phc-string-format). */
import { createHash, randomBytes, type ScryptOptions, scrypt, timingSafeEqual } from "node:crypto";

/**
 * The cost that OWASP recommends for 16 MiB of memory:
 * https://cheatsheetseries.owasp.org/cheatsheets/Password_Storage_Cheat_Sheet.html
 */
const cost = { ln: 14, r: 8, p: 5 };
const saltBytes = 16;
const keyBytes = 32;
const memoryBytesMax = 128 * 1024 * 1024;
/** The limit on N × r × p, about a second of work. */
const workMax = 2 ** 22;

export const passwordBytesMax = 512;

const form = /^\$scrypt\$ln=(\d{1,2}),r=(\d{1,2}),p=(\d{1,2})\$([A-Za-z0-9+/]{22,86})\$([A-Za-z0-9+/]{43})$/;

export async function hashOf(password: Buffer): Promise<string> {
  const salt = randomBytes(saltBytes);
  const key = await derive(password, salt, cost);
  return `$scrypt$ln=${cost.ln},r=${cost.r},p=${cost.p}$${unpadded(salt)}$${unpadded(key)}`;
}

/** Whether the text is a valid hash for {@link matchesHash}, with a cost within bounds. */
export function isHash(text: string): boolean {
  const [, ln = 0, r = 0, p = 0] = (form.exec(text) ?? []).map(Number);
  const blocks = 2 ** ln * r;
  return ln >= 10 && r >= 1 && p >= 1 && 128 * blocks <= memoryBytesMax && blocks * p <= workMax;
}

/** Whether the password matches the hash. */
export async function matchesHash(password: Buffer, hash: string): Promise<boolean> {
  const [, ln, r, p, salt = "", key = ""] = form.exec(hash) ?? [];
  const given = await derive(password, Buffer.from(salt, "base64"), {
    ln: Number(ln),
    r: Number(r),
    p: Number(p),
  });
  return timingSafeEqual(given, Buffer.from(key, "base64"));
}

/** Compares two plaintext passwords in constant time. */
export function isSame(password: Buffer, other: Buffer): boolean {
  return timingSafeEqual(digestOf(password), digestOf(other));
}

function digestOf(bytes: Buffer): Buffer {
  return createHash("sha256").update(bytes).digest();
}

function derive(password: Buffer, salt: Buffer, { ln, r, p }: typeof cost): Promise<Buffer> {
  const options: ScryptOptions = { N: 2 ** ln, r, p, maxmem: 2 * memoryBytesMax };
  return new Promise((resolve, reject) => {
    scrypt(password, salt, keyBytes, options, (error, key) =>
      error === null ? resolve(key) : reject(error),
    );
  });
}

function unpadded(bytes: Buffer): string {
  return bytes.toString("base64").replace(/=+$/, "");
}
