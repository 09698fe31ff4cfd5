// @ts-check
/**
 * Subscribes the page to cluster updates through one node's event stream. It starts with the node that served
 * the page, and fails over to another known node when the connection breaks or is silent for a few seconds. A
 * healthy node sends an event every second.
 */

/** @typedef {import("./model.js").Model} Model */
/** @typedef {"connecting" | "live" | "lost" | "replaced" | "signed-out"} Status */
/**
 * The current viewer. `role` is null before sign-in, and `user` is null if no users are configured.
 * @typedef {{ user: string | null, role: string | null, all_keys: boolean }} Viewer
 */

const silentMs = 3_500;
const connectMs = 2_000;
const retryMs = 1_000;
/** The reconnect delay after a node dropped this stream because it had too many viewers. */
const replacedMs = 30_000;

export class Feed {
  /** @type {Status} */
  status = "connecting";
  /** The origin of the current connection or attempt. Empty means the page's own origin. */
  origin = "";
  /** Undefined until `/whoami` has responded. @type {Viewer | undefined} */
  viewer = undefined;
  /** The origins that have failed since the last successful connection. @type {Set<string>} */
  silent = new Set();
  /** @type {Model} */
  #model;
  /** @type {() => void} */
  #changed;
  /** @type {EventSource | undefined} */
  #source;
  #timer = 0;
  /** The ID of the node at the page's own origin. */
  #home = "";
  /** The origins still to try in this failover round. @type {string[]} */
  #queue = [];

  /** @param {Model} model @param {() => void} changed called when the model or the status changes */
  constructor(model, changed) {
    this.#model = model;
    this.#changed = changed;
  }

  /**
   * Connects while the tab is visible. Hidden tabs disconnect, because a browser allows only six connections
   * to a node across all tabs, and a node limits its viewers.
   */
  start() {
    document.addEventListener("visibilitychange", this.#syncWithVisibility);
    void this.#identify().then(this.#syncWithVisibility);
  }

  /** Disconnects without failing over. Called before signing out. */
  stop() {
    document.removeEventListener("visibilitychange", this.#syncWithVisibility);
    this.#close();
  }

  /** Fetches the current user from the node that served the page. */
  async #identify() {
    try {
      this.viewer = await (await fetch("./whoami")).json();
      const isOut = this.viewer?.role === null || this.viewer?.all_keys === false;
      this.status = isOut ? "signed-out" : "connecting";
    } catch {
      // The node is unreachable, but the feed can fail over to another.
    }
    this.#changed();
  }

  #syncWithVisibility = () => {
    if (document.hidden || this.status === "signed-out") this.#close();
    else this.#open(this.origin);
  };

  /** The URL of `path` on the connected node, relative if that node served the page. @param {string} path */
  url(path) {
    return (this.origin || ".") + path;
  }

  /** @param {string} origin */
  #open(origin) {
    this.#close();
    this.origin = origin;
    // Send the session cookie, which is shared by nodes on the same host.
    const source = new EventSource(this.url("/events"), { withCredentials: true });
    this.#source = source;
    this.#armTimeout(connectMs);
    /** @param {string} name @param {(data: any) => void} apply */
    const on = (name, apply) =>
      source.addEventListener(name, (message) => {
        if (this.#source !== source) return;
        apply(JSON.parse(/** @type {MessageEvent} */ (message).data));
        if (this.#source === source) this.#armTimeout(silentMs);
        this.#changed();
      });
    on("state", (state) => {
      this.status = "live";
      this.silent.clear();
      this.#queue = [];
      if (this.origin === "") this.#home = state.node;
      this.#model.applyState(state);
    });
    on("change", (change) => {
      // A change was missed. Reconnect, because a new stream starts with the full state.
      if (!this.#model.change(change)) this.#open(this.origin);
    });
    on("clients", (clients) => {
      this.#model.clients = clients;
    });
    on("warnings", (warnings) => {
      this.#model.warnings = warnings;
    });
    on("samples", (samples) => this.#model.sample(samples));
    on("happened", (events) => this.#model.addEvents(events));
    on("replaced", () => {
      this.#close();
      this.status = "replaced";
      this.#timer = window.setTimeout(() => this.#open(origin), replacedMs);
    });
    source.onerror = () => {
      if (this.#source !== source) return;
      // The node responded with an HTTP error, which may mean that the session has ended.
      const isRefused = source.readyState === EventSource.CLOSED && origin === "";
      if (!isRefused) this.#failOver();
      else {
        void this.#identify().then(() => {
          if (this.status === "signed-out") this.#close();
          else if (this.#source === source) this.#failOver();
        });
      }
    };
    this.#changed();
  }

  /** Fails over to the next node, after the current one timed out or disconnected. */
  #failOver() {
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
      // Either all nodes use TLS or none does.
      const origin = `${location.protocol}//${http}`;
      if (http !== "" && dead === "" && id !== this.#home && origin !== location.origin)
        addresses.push(origin);
    }
    return addresses;
  }

  /** Restarts the failover timer. @param {number} ms how long the node may stay silent */
  #armTimeout(ms) {
    clearTimeout(this.#timer);
    this.#timer = window.setTimeout(() => this.#failOver(), ms);
  }

  #close() {
    clearTimeout(this.#timer);
    this.#source?.close();
    this.#source = undefined;
  }
}
