// @ts-check
/** Searches, shows and changes keys. The node enforces permissions; the page only hides what it would refuse. */
import { Component } from "preact";
import { request } from "./api.js";
import { html } from "./html.js";
import { KeyFacts, KeyTable, MemberTable, StringValue } from "./key-views.js";
import { PageButtons, Pager } from "./pager.js";
import { visible } from "./value-text.js";

/** @typedef {import("../../http/keys/browse.ts").KeySummary} KeySummary */
/** @typedef {import("../../http/keys/browse.ts").ValuePage} ValuePage */
/** @typedef {import("../../http/keys/browse.ts").Member} Member */

const databases = Array.from({ length: 16 }, (_, db) => db);

/** @extends {Component<{ feed: import("./feed.js").Feed }, { notice?: string, error?: string }>} */
export class KeyBrowser extends Component {
  /** @type {Record<string, string>} */ #query = {};
  /** @type {Pager<KeySummary> | undefined} */ #keys;
  /** @type {{ entry: ValuePage, members: Pager<Member> } | undefined} */ #opened;
  #queue = Promise.resolve();
  #pending = 0;

  /** Runs actions in order, so that a late response never replaces a newer one. @param {() => Promise<unknown>} action may resolve with a notice */
  #act(action) {
    this.#pending++;
    this.setState({ notice: undefined, error: undefined });
    this.#queue = this.#queue
      .then(action)
      .then(
        (notice) => ({ notice: typeof notice === "string" ? notice : undefined }),
        ({ message }) => ({ error: message }),
      )
      .then((outcome) => {
        this.#pending--;
        this.setState(outcome);
      });
  }

  /** @param {string} method @param {string} path @param {Record<string, string>} query */
  #request(method, path, query) {
    return request(this.props.feed, `${path}?${new URLSearchParams(query)}`, { method });
  }

  /** @param {Record<string, string>} query */
  async #search(query) {
    this.#query = query;
    this.#opened = undefined;
    this.#keys = new Pager(async (cursor) => {
      const page = await this.#request("GET", "/keys", { ...query, cursor: String(cursor) });
      return [page.keys, page.cursor];
    });
    await this.#keys.move(0);
    return this.#keys.items.length === 0 ? "No keys match." : undefined;
  }

  /** Also updates or removes the key's row. @param {string} id */
  async #open(id) {
    const read = (/** @type {number} */ cursor) =>
      this.#request("GET", "/keys/value", { id, cursor: String(cursor) });
    const entry = await read(0);
    /** @type {Pager<Member>} */
    const members = new Pager(async (cursor) => {
      const page = cursor === 0 ? entry : await read(cursor);
      if (page.type !== entry.type) throw new Error("The key was deleted or replaced.");
      return [page.members ?? [], page.cursor ?? 0];
    });
    await members.move(0);
    this.#opened = entry.found ? { entry, members } : undefined;
    if (this.#keys !== undefined) {
      const current = entry.found ? [entry] : [];
      this.#keys.items = this.#keys.items.flatMap((row) => (row.id === id ? current : [row]));
      await this.#keys.move(0);
    }
    return entry.found ? undefined : "The key no longer exists.";
  }

  /** @param {KeySummary} entry */
  async #delete({ id, key }) {
    if (!confirm(`Delete ${visible(key)}?`)) return undefined;
    await this.#request("POST", "/keys/delete", { id });
    await this.#open(id);
    return "Key deleted.";
  }

  /** @param {string} id @param {Record<string, string>} fields */
  async #expire(id, fields) {
    await this.#request("POST", "/keys/expire", { id, ...fields });
    return (await this.#open(id)) ?? "TTL changed.";
  }

  /** @param {string} tag */
  async #invalidate(tag) {
    if (!confirm(`Delete all entries with the tag ${visible(tag)}?`)) return undefined;
    await request(this.props.feed, "/invalidate", { method: "POST", body: JSON.stringify({ tag }) });
    await this.#search(this.#query);
    return "Tag invalidated.";
  }

  #onSearch = submitted((fields) => {
    if (this.#keys !== undefined) this.#keys.isClosed = true;
    this.#act(() => this.#search(fields));
  });

  render() {
    const { notice, error } = this.state;
    const keys = this.#keys;
    const open = (/** @type {string} */ id) => this.#act(() => this.#open(id));
    return html`
      <h2>Keys</h2>
      <form onSubmit=${this.#onSearch}>
        <input name="match" aria-label="Pattern" placeholder="user:*" autocomplete="off" spellcheck=${false} />
        <select name="db" aria-label="Database">${databases.map((db) => html`<option value=${db}>db ${db}</option>`)}</select>
        <button type="submit">Search</button>
      </form>
      <p role="status" class=${error ? "notice bad" : "notice"}>${this.#pending > 0 ? "Loading …" : (error ?? notice)}</p>
      ${
        keys !== undefined &&
        keys.items.length > 0 &&
        html`<div class="panes">
        <div id="key-list">
          <${KeyTable} rows=${keys.shown} selected=${this.#opened?.entry.id} open=${open} />
          ${this.#pageButtons(keys, "Pages of keys")}
        </div>
        ${this.#details()}
      </div>`
      }
    `;
  }

  /** @param {Pager<any>} pager @param {string} label */
  #pageButtons(pager, label) {
    const move = (/** @type {number} */ pages) => this.#act(() => pager.move(pages));
    return html`<${PageButtons} pager=${pager} label=${label} move=${move} />`;
  }

  #details() {
    if (this.#opened === undefined) return null;
    const { entry, members } = this.#opened;
    const { who } = this.props.feed;
    const tags = who?.all_keys ? entry.tags : [];
    const onExpire = submitted((fields) => this.#act(() => this.#expire(entry.id, fields)));
    return html`<div id="key-details" key=${entry.id}>
      <${KeyFacts} entry=${entry} />
      ${
        who?.role !== "read" &&
        html`<form onSubmit=${onExpire}>
        <input name="ttl" aria-label="New TTL" placeholder="60, 10m, or 0 for none" autocomplete="off" required />
        <button type="submit">Set TTL</button>
        <button type="button" class="bad" onClick=${() => this.#act(() => this.#delete(entry))}>Delete</button>
        ${tags.map((tag) => html`<button type="button" class="bad" onClick=${() => this.#act(() => this.#invalidate(tag))}>Invalidate ${visible(tag)}</button>`)}
      </form>`
      }
      ${entry.value ? html`<${StringValue} value=${entry.value} />` : html`<${MemberTable} type=${entry.type} members=${members.shown} />`}
      ${this.#pageButtons(members, "Pages of members")}
    </div>`;
  }
}

/** @param {(fields: Record<string, string>) => void} handle @returns {(event: Event) => void} */
function submitted(handle) {
  return (event) => {
    event.preventDefault();
    const fields = new FormData(/** @type {HTMLFormElement} */ (event.currentTarget));
    handle(/** @type {Record<string, string>} */ (Object.fromEntries(fields)));
  };
}
