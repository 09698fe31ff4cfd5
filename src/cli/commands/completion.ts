/** `ringcache completion SHELL`: generates a shell completion script from the command and option definitions. */

import { CommandError } from "../args/command-error.ts";
import { firstSentence } from "../args/help.ts";
import { type CommandName, commands, type Option, optionNames, options } from "../args/options.ts";
import type { ClientContext } from "../client/client.ts";

const names = Object.keys(commands) as CommandName[];

function flagsOf(command: CommandName): string[] {
  const own = optionNames.filter((name) => (options[name] as Option<unknown>).commands.includes(command));
  return [...own, "help"].map((name) => `--${name}`);
}

function bash(): string {
  const cases = names.map((name) => `    ${name}) words="${flagsOf(name).join(" ")}" ;;`);
  return `_ringcache() {
  local current="\${COMP_WORDS[COMP_CWORD]}" words="${names.join(" ")}"
  if [ "$COMP_CWORD" -gt 1 ] || [ "\${current#-}" != "$current" ]; then
    case "\${COMP_WORDS[1]}" in
${cases.join("\n")}
    *) words="${flagsOf("start").join(" ")}" ;;
    esac
    [ "\${current#-}" != "$current" ] || return 0
  fi
  COMPREPLY=($(compgen -W "$words" -- "$current"))
}
complete -o default -F _ringcache ringcache
`;
}

function fish(): string {
  const quoted = (text: string): string => `'${text.replace(/[\\']/g, "\\$&")}'`;
  const lines = names.flatMap((name) => [
    `complete -c ringcache -n __fish_use_subcommand -a ${name} -d ${quoted(firstSentence(commands[name].summary))}`,
    ...flagsOf(name).map(
      (flag) => `complete -c ringcache -n '__fish_seen_subcommand_from ${name}' -l ${flag.slice(2)}`,
    ),
  ]);
  return `${lines.join("\n")}\n`;
}

/** zsh runs the bash script through bashcompinit. */
const scripts: Readonly<Record<string, () => string>> = {
  bash,
  zsh: () => `autoload -U +X compinit && compinit\nautoload -U +X bashcompinit && bashcompinit\n${bash()}`,
  fish,
};

export async function completion({ operands, out }: ClientContext): Promise<number> {
  const script = Object.hasOwn(scripts, operands[0]!) ? scripts[operands[0]!] : undefined;
  if (script === undefined) throw new CommandError("`ringcache completion` knows bash, zsh and fish.", 2);
  await out(script());
  return 0;
}
