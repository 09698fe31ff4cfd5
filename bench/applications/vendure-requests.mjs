/** A storefront's requests to Vendure's GraphQL APIs. */
import { setTimeout as sleep } from "node:timers/promises";
import { send } from "./load.mjs";

const post = (path) => (query, variables) => ({ method: "POST", path, json: { query, variables } });
const shop = post("/shop-api");
const admin = post("/admin-api");

const variant = "id name sku priceWithTax currencyCode";
const searchResult = "totalItems items { productName slug priceWithTax { ... on PriceRange { min max } } }";
const categoryOf = (id) => `category-${id % 20}`;

const products = (fields, options) =>
  shop(
    `query($options: ProductListOptions) { products(options: $options) { totalItems items { ${fields} } } }`,
    { options },
  );
const product = (fields, variables) =>
  shop(`query($id: ID, $slug: String) { product(id: $id, slug: $slug) { id name ${fields} } }`, variables);
const collection = (fields, id) =>
  shop(`query($slug: String) { collection(slug: $slug) { id name ${fields} } }`, { slug: categoryOf(id) });
const search = (fields, input) =>
  shop(`query($input: SearchInput!) { search(input: $input) { ${fields} } }`, {
    input: { groupByProduct: true, take: 12, ...input },
  });

/** @type {import("./scenarios.mjs").Application} */
export const vendure = {
  name: "Vendure",
  perSecond: 100,
  latencyTarget: 0.5,
  // A speed-up of 1.1.
  zipfLatencyTarget: 0.909,
  reads: [
    (id) =>
      product(`description variants { ${variant} options { name } } facetValues { name facet { name } }`, {
        slug: `product-${id}`,
      }),
    (id) => product("variants { id stockLevel }", { id }),
    (id) => product("optionGroups { name options { name } } collections { name slug }", { id }),
    (id) => products("id name slug description", { skip: id - (id % 12), take: 12, sort: { id: "ASC" } }),
    () => products(`id name slug variants { ${variant} }`, { take: 4, sort: { id: "DESC" } }),
    () => shop("{ collections(options: { topLevelOnly: true }) { items { id name slug } } }"),
    (id) => collection("breadcrumbs { name slug } children { name slug }", id),
    (id) =>
      collection(`productVariants(options: { take: 12, sort: { id: ASC } }) { items { ${variant} } }`, id),
    (id) =>
      search(`${searchResult} facetValues { count facetValue { name } }`, { collectionSlug: categoryOf(id) }),
    // A search by term takes longer than all other reads together, so it would dominate the mean.
    (id) => search(searchResult, { facetValueFilters: [{ and: 1 + (id % 45) }], sort: { price: "ASC" } }),
    () => shop("{ facets { items { name values { id name } } } availableCountries { code name } }"),
  ],
  lookUp: (id, absentId) => products("id name slug", { filter: { id: { in: [`${id}`, `${absentId}`] } } }),
  recentlyUpdated: (page) =>
    products("id name slug description", { skip: 12 * page, take: 12, sort: { updatedAt: "DESC" } }),
  update: (id, description) =>
    admin("mutation($input: UpdateProductInput!) { updateProduct(input: $input) { id } }", {
      input: { id, translations: [{ languageCode: "en", description }] },
    }),
  async finishJobs(port, authorization) {
    const pending = admin("{ jobs(options: { filter: { isSettled: { eq: false } } }) { totalItems } }");
    while (JSON.parse((await send(port, { ...pending, authorization })).body).data.jobs.totalItems > 0)
      await sleep(20);
  },
  async logIn(port) {
    const login = admin('mutation { login(username: "admin", password: "benchmark") { __typename } }');
    return `Bearer ${(await send(port, login)).headers["vendure-auth-token"]}`;
  },
};
