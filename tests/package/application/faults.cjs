/** Preload with `--require`. Makes built-in functions show who calls them, on every thread, without changing the package. */
function install() {
  const { appendFileSync } = process.getBuiltinModule("node:fs");
  const { Server } = process.getBuiltinModule("node:net");
  const threads = process.getBuiltinModule("node:worker_threads");
  const { listen } = Server.prototype;
  Server.prototype.listen = function (...args) {
    appendFileSync(process.env.STACKS_FILE ?? "stacks.txt", `${new Error("listen").stack}\n`);
    return listen.apply(this, args);
  };
  // Of the worker threads, only that of a script calls this.
  if (!threads.isMainThread) {
    threads.receiveMessageOnPort = () => {
      throw new TypeError("injected fault");
    };
  }
  threads.Worker = class extends threads.Worker {
    constructor(code, options) {
      super(`(${install})();${code}`, options);
    }
  };
}

install();
