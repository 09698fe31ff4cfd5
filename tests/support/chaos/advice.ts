import { ask } from "../command.ts";

/** Runs the first command that a message names. Messages omit credentials, so `url` replaces the store's address. */
export function followAdvice(message: string, url: string) {
  return ask([.../`ringcache ([^`]+) \S+`/.exec(message)![1]!.split(" "), url]);
}
