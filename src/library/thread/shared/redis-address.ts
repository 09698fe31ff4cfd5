/** The address for the application's Redis clients. Kept on the application's thread, to survive a thread restart. */
import type { Runtime } from "../../../base/runtime.ts";
import { formatAddress } from "../../../net/addresses.ts";

export const redisHost = "127.0.0.1";
const passwordBytes = 24;

export interface RedisAddress {
  readonly password: string;
  /** 0 until the first `redisUrl()` call has learned the port. */
  port: number;
}

export function newRedisAddress(runtime: Runtime): RedisAddress {
  return { password: runtime.randomBytes(passwordBytes).toString("hex"), port: 0 };
}

export function redisUrlOf({ password, port }: RedisAddress): string {
  return `redis://default:${password}@${formatAddress({ host: redisHost, port })}`;
}
