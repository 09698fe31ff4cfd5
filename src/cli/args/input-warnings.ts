/** Input that is valid, but probably doesn't do what its author intended. */
import { isIP } from "node:net";
import { nearest } from "../../config/options.ts";
import type { Environment } from "../../config/variables/variable.ts";
import { unquoted, withCleanNames } from "../../config/variables/variable.ts";
import { formatAddress } from "../../net/addresses.ts";
import { CommandError } from "./command-error.ts";
import { type OptionName, options, type Values } from "./options.ts";
import type { CommandLine } from "./parse.ts";

const prefix = "RINGCACHE_";
const variables = Object.values(options)
  .flatMap(({ env }) => (env === undefined ? [] : [env, `${env}_FILE`]))
  // An application's container has those of `ringcache/postgres/register` too.
  .concat("RINGCACHE_DATABASE_URL", "RINGCACHE_EXCEPT");

/** Throws a {@link CommandError} if the command would run with a default in place of a mistyped variable. */
export function inputWarnings(line: CommandLine, env: Environment): string[] {
  return [
    ...unknownVariables(line, withCleanNames(env)),
    ...hostAsListenAddress(line.values),
    ...paddedPassword(line.values),
  ];
}

function unknownVariables(line: CommandLine, env: Environment): string[] {
  return Object.keys(env)
    .filter((name) => name.toUpperCase().startsWith(prefix) && !variables.includes(name))
    .filter((name) => !isServiceLink(name, env[name]))
    .map((name) => {
      const near = nearestVariable(name.slice(prefix.length).toUpperCase());
      if (near === undefined)
        return `${name} is unknown and ignored; \`ringcache start --help\` lists the variables.`;
      if (env[name] && usesDefault(line, env, prefix + near))
        throw new CommandError(`${name} is unknown; did you mean ${prefix}${near}?`, 2);
      return `${name} is unknown and ignored; did you mean ${prefix}${near}?`;
    });
}

function usesDefault({ command, flags }: CommandLine, env: Environment, variable: string): boolean {
  return Object.entries(options).some(([name, option]) => {
    const names = [`${option.env}`, `${option.env}_FILE`];
    const isSet = flags.has(name as OptionName) || names.some((one) => env[one]);
    return names.includes(variable) && option.commands.includes(command) && !isSet;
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
