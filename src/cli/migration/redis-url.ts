import type { Address } from "../../net/addresses.ts";
import { CommandError } from "../args/command-error.ts";

export interface RedisUrl extends Address {
  readonly isSecure: boolean;
  readonly username: string;
  readonly password: string;
  readonly database: number | undefined;
}

/** Not `new URL`: generated passwords contain `/`, `#` and `?`, and parts of them would end up in the host name. */
const syntax =
  /^(?:redis|valkey)(s?):\/\/(?:(?:([^:]*):)?(.*)@)?(?:\[([\da-f:.]+)\]|([\w.-]+))(?::(\d{1,5}))?(?:\/(\d{1,9})?)?$/is;

/** As in redis-cli, credentials without a colon are a password. The error never quotes the URL. */
export function parseRedisUrl(text: string): RedisUrl {
  const [, secure, username = "", password = "", ipv6, name, port = "6379", database] =
    syntax.exec(text.trim()) ?? [];
  const host = ipv6 ?? name;
  if (host === undefined || Number(port) < 1 || Number(port) > 65_535) {
    throw new CommandError(
      "The URL must be redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE], or rediss:// for TLS.",
      2,
    );
  }
  return {
    host,
    port: Number(port),
    isSecure: secure !== "",
    username: decoded(username),
    password: decoded(password),
    database: database === undefined ? undefined : Number(database),
  };
}

/** Text that is not valid percent-encoding is taken literally. */
function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
