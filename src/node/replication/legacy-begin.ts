/** The first message of a replica sync to a member of release 0.1.0. */
import { encodeSeed } from "../../storage/hash.ts";
import type { Begin } from "./transfer-wire.ts";

/** u48 LSN, then the hash seed. `decodeBegin` recognises this form by its length. */
export function encodeLegacyBegin({ lsn, seed }: Begin): Buffer {
  const number = Buffer.allocUnsafe(6);
  number.writeUIntBE(lsn, 0, number.length);
  return Buffer.concat([number, encodeSeed(seed)]);
}
