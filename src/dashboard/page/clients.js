// @ts-check
/** Lists the client nodes: processes that use the cluster but hold no partitions. */
import { html } from "./html.js";

const shownMax = 100;

/**
 * Renders nothing if there are no clients.
 * @param {{ clients: import("./model.js").Model["clients"] }} props
 */
export function ClientTable({ clients }) {
  if (clients.length === 0) return null;
  const more = clients.length - shownMax;
  return html`
    <h2>Clients <small>${clients.length} ${clients.length === 1 ? "process uses" : "processes use"} the nodes${more > 0 && `, the first ${shownMax} of them`}</small></h2>
    <div class="scroll" tabindex="0" role="region" aria-label="Table of clients">
      <table id="clients">
        <thead>
          <tr><th scope="col">Client</th><th scope="col">Release</th><th scope="col">HTTP</th></tr>
        </thead>
        <tbody>
          ${clients.slice(0, shownMax).map(
            ({ id, release, http }) => html`<tr key=${id}>
              <th scope="row">${id}</th>
              <td data-name="Release">${release}</td>
              <td data-name="HTTP">${http || "–"}</td>
            </tr>`,
          )}
        </tbody>
      </table>
    </div>
  `;
}
