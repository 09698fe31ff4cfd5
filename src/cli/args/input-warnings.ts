/** Input that is valid, but probably doesn't do what its author intended. */
import { isIP } from "node:net";
import { nearest } from "../../config/options.ts";
import type { Environment } from "../../config/variables/variable.ts";
import { unquoted, withCleanNames } from "../../config/variables/variable.ts";
import { formatAddress } from "../../net/addresses.ts";
import { options, type Values } from "./options.ts";

const prefix = "RINGCACHE_";
const variables = Object.values(options)
  .flatMap(({ env }) => (env === undefined ? [] : [env, `${env}_FILE`]))
  // An application's container has those of `ringcache/postgres/register` too.
  .concat("RINGCACHE_DATABASE_URL", "RINGCACHE_EXCEPT");

export function inputWarnings(values: Values, env: Environment): string[] {
  return [
    ...unknownVariables(withCleanNames(env)),
    ...hostAsListenAddress(values),
    ...paddedPassword(values),
  ];
}

function unknownVariables(env: Environment): string[] {
  return Object.keys(env)
    .filter((name) => name.toUpperCase().startsWith(prefix) && !variables.includes(name))
    .filter((name) => !isServiceLink(name, env[name]))
    .map((name) => {
      const near = nearestVariable(name.slice(prefix.length).toUpperCase());
      const advice =
        near === undefined
          ? "`ringcache start --help` lists the variables."
          : `did you mean ${prefix}${near}?`;
      return `${name} is unknown and ignored; ${advice}`;
    });
}

function nearestVariable(word: string): string | undefined {
  const known = variables.map((name) => name.slice(prefix.length));
  if (word === "PORT") return "HTTP";
  return (
    known.find((name) => name === word) ??
    known.find((name) => name.endsWith(`_${word}`)) ??
    nearest(word, known)
  );
}

/** Kubernetes sets these for every Service whose name begins with `ringcache`. */
function isServiceLink(name: string, value = ""): boolean {
  return (
    /_SERVICE_(HOST|PORT)|_PORT_\d+_/.test(name) || (name.endsWith("_PORT") && value.startsWith("tcp://"))
  );
}

/** Addresses and `localhost` are always allowed in the Host header, so there is no other reason to name one. */
function hostAsListenAddress({ host: names, http, redis }: Values): string[] {
  const host = names.find((name) => name === "localhost" || isIP(name) !== 0);
  if (host === undefined) return [];
  const flags = Object.entries({ http, redis }).flatMap(([flag, address]) =>
    address?.host === "" ? [`--${flag} ${formatAddress({ host, port: address.port })}`] : [],
  );
  if (flags.length === 0) return [];
  return [
    `--host only lists allowed Host headers and doesn't restrict the interfaces. To listen on ${host}, use ${flags.join(" ")}.`,
  ];
}

function paddedPassword({ "redis-password": password }: Values): string[] {
  if (password === unquoted(password)) return [];
  return ["the quotes or whitespace around the Redis password are part of the password."];
}
