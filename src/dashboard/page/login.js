// @ts-check
/** The sign-in form, shown if the node has users configured. */
import { Component } from "preact";
import { ownPageHeaders } from "./api.js";
import { html } from "./html.js";

/** @typedef {{ feed: import("./feed.js").Feed }} Props */

/** @typedef {{ error?: string, isBusy?: boolean }} State */
/** @extends {Component<Props, State>} */
export class LoginForm extends Component {
  /** @param {Event} event */
  #submit = async (event) => {
    event.preventDefault();
    const form = /** @type {HTMLFormElement} */ (event.currentTarget);
    const { user, password } = Object.fromEntries(new FormData(form));
    this.setState({ isBusy: true, error: undefined });
    const error = await post("./login", { user, password });
    this.setState({ isBusy: false, error });
    if (error === undefined) this.props.feed.start();
  };

  render() {
    const { error, isBusy = false } = this.state;
    return html`
      <h2>Sign in</h2>
      <form onSubmit=${this.#submit} aria-busy=${String(isBusy)}>
        <label for="user">Name</label>
        <input id="user" name="user" autocomplete="username" autocapitalize="none" spellcheck=${false} maxlength="64" required autofocus />
        <label for="password">Password</label>
        <input id="password" name="password" type="password" autocomplete="current-password" maxlength="512" required />
        <button type="submit" disabled=${isBusy}>Sign in</button>
      </form>
      <p>With <code>ringcache dashboard</code>, open the link that it has printed.</p>
      <p class="bad" role="alert">${error}</p>
    `;
  }
}

/** Signs in with the token in the link that `ringcache dashboard` prints, and removes it from the address bar. */
export async function signInFromLink() {
  const password = new URLSearchParams(location.hash.slice(1)).get("token");
  if (password === null) return;
  history.replaceState(null, "", location.pathname + location.search);
  await post("./login", { user: "default", password });
}

/**
 * Signs out. The feed is stopped first, so that it doesn't fail over when the node closes the user's event
 * stream.
 * @param {import("./feed.js").Feed} feed
 */
export async function signOut(feed) {
  feed.stop();
  await post("./logout", {});
  location.reload();
}

/** @param {string} path @param {object} body @returns {Promise<string | undefined>} an error message */
async function post(path, body) {
  try {
    const response = await fetch(path, {
      method: "POST",
      headers: ownPageHeaders,
      body: JSON.stringify(body),
    });
    if (response.ok) return undefined;
    const { error } = await response.json();
    return error.message;
  } catch {
    return "The node is not responding.";
  }
}
