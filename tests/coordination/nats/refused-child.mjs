/**
 * An application whose cache and ring both fail to join. It prints the error codes, and exits by itself only
 * if neither leaked a handle.
 */
import { createCache } from "ringcache";
import { joinRing } from "ringcache/ring";

const options = JSON.parse(process.argv[2]);
for (const join of [createCache, joinRing]) {
  await join(options).then(
    () => console.log("joined"),
    (error) => console.log(error.code),
  );
}
