// @ts-check
/**
 * Keeps the page in touch with the cluster through one node: the one that served it, or, when that is silent, any other that it
 * knows. A node is left when its connection breaks or when it has said nothing for some seconds: it tells something every second.
 */

/** @typedef {import("./model.js").Model} Model */
/** @typedef {"connecting" | "live" | "lost" | "replaced" | "signed-out"} Status */
/** Who looks: `role` is null for somebody who has yet to sign in, `user` where there are no users. @typedef {{ user: string | null, role: string | null, all_keys: boolean }} Who */

const silentMs = 3_500;
const connectMs = 2_000;
const retryMs = 1_000;
/** After a node had too many viewers. */
const replacedMs = 30_000;

export class Feed {
  /** @type {Status} */
  status = "connecting";
  /** Where it is connected to, or tries: an origin; empty: where the page came from. */
  origin = "";
  /** Undefined until a node has said it. @type {Who | undefined} */
  who = undefined;
  /** Addresses of nodes that didn't answer since the last one did. @type {Set<string>} */
  silent = new Set();
  /** @type {Model} */
  #model;
  /** @type {() => void} */
  #changed;
  /** @type {EventSource | undefined} */
  #source;
  #timer = 0;
  /** The node that answers where the page came from. */
  #home = "";
  /** Addresses of this round that are yet to be tried. @type {string[]} */
  #queue = [];

  /** @param {Model} model @param {() => void} changed told of everything new, the status too */
  constructor(model, changed) {
    this.#model = model;
    this.#changed = changed;
  }

  /**
   * A browser has only six connections to a node for all tabs, and a node has a bound on its viewers: a tab that nobody sees
   * has none.
   */
  start() {
    document.addEventListener("visibilitychange", this.#look);
    void this.#identify().then(this.#look);
  }

  /** Nothing follows any more, whatever the nodes do: who looks is about to sign out. */
  stop() {
    document.removeEventListener("visibilitychange", this.#look);
    this.#close();
  }

  /** Asks the node that served the page who looks at it. */
  async #identify() {
    try {
      this.who = await (await fetch("/whoami")).json();
      const isOut = this.who?.role === null || this.who?.all_keys === false;
      this.status = isOut ? "signed-out" : "connecting";
    } catch {
      // It is silent: another one may answer.
    }
    this.#changed();
  }

  #look = () => {
    if (document.hidden || this.status === "signed-out") this.#close();
    else this.#open(this.origin);
  };

  /** Where requests go. @param {string} path */
  url(path) {
    return this.origin + path;
  }

  /** @param {string} origin */
  #open(origin) {
    this.#close();
    this.origin = origin;
    // With the cookie of who has signed in, which nodes of one host share.
    const source = new EventSource(`${origin}/events`, { withCredentials: true });
    this.#source = source;
    this.#expect(connectMs);
    /** @param {string} name @param {(data: any) => void} apply */
    const on = (name, apply) =>
      source.addEventListener(name, (message) => {
        if (this.#source !== source) return;
        apply(JSON.parse(/** @type {MessageEvent} */ (message).data));
        if (this.#source === source) this.#expect(silentMs);
        this.#changed();
      });
    on("state", (state) => {
      this.status = "live";
      this.silent.clear();
      this.#queue = [];
      if (this.origin === "") this.#home = state.node;
      this.#model.begin(state);
    });
    on("change", (change) => {
      // It missed one: the node tells everything anew to who comes anew.
      if (!this.#model.change(change)) this.#open(this.origin);
    });
    on("clients", (clients) => {
      this.#model.clients = clients;
    });
    on("warnings", (warnings) => {
      this.#model.clusterWarnings = warnings;
    });
    on("samples", (samples) => this.#model.sample(samples));
    on("happened", (events) => this.#model.happen(events));
    on("replaced", () => {
      this.#close();
      this.status = "replaced";
      this.#timer = window.setTimeout(() => this.#open(origin), replacedMs);
    });
    source.onerror = () => {
      if (this.#source !== source) return;
      // It was answered, with an error: perhaps nobody is signed in any more.
      const isRefused = source.readyState === EventSource.CLOSED && origin === "";
      if (!isRefused) this.#next();
      else {
        void this.#identify().then(() => {
          if (this.status === "signed-out") this.#close();
          else if (this.#source === source) this.#next();
        });
      }
    };
    this.#changed();
  }

  /** The present node is silent or gone: on to another one. */
  #next() {
    this.#close();
    this.silent.add(this.origin);
    if (this.status === "live") this.#queue = this.#addresses().filter((origin) => origin !== this.origin);
    const isOver = this.#queue.length === 0;
    this.status = "lost";
    if (isOver) this.#queue = this.#addresses();
    const next = this.#queue.shift() ?? "";
    this.#changed();
    if (isOver) this.#timer = window.setTimeout(() => this.#open(next), retryMs);
    else this.#open(next);
  }

  /** The page's own origin first, then the members'. */
  #addresses() {
    const addresses = [""];
    for (const { http, dead, id } of this.#model.members) {
      // All nodes speak TLS, or none does.
      const origin = `${location.protocol}//${http}`;
      if (http !== "" && dead === "" && id !== this.#home && origin !== location.origin)
        addresses.push(origin);
    }
    return addresses;
  }

  /** @param {number} ms until it counts as silent */
  #expect(ms) {
    clearTimeout(this.#timer);
    this.#timer = window.setTimeout(() => this.#next(), ms);
  }

  #close() {
    clearTimeout(this.#timer);
    this.#source?.close();
    this.#source = undefined;
  }
}
