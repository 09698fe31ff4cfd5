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
const edit = (input) =>
  admin("mutation($input: UpdateProductInput!) { updateProduct(input: $input) { id } }", { input });

/** In cents, for a product's first variant. */
const priceOf = (id) => 100 * (10 + (id % 90));
// The seed numbers facet values by first use, so categories and brands alternate until the 20 categories run out.
const categoryIdOf = (id) => 2 * (id % 20 || 20) - 1;
const brandIdOf = (id) => (id % 25 || 25) + Math.min(id % 25 || 25, 20);

/** @type {import("./scenarios.mjs").Application} */
export const vendure = {
  name: "Vendure",
  perSecond: 100,
  latencyTarget: 0.5,
  changingTarget: 0.9,
  zipfSpeedUps: { local: 1.35, localCpu: 2.5, delayed: 2, mixed: 1.1 },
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
  update: (id, description) => edit({ id, translations: [{ languageCode: "en", description }] }),
  mixedWrites: [
    ({ newId }) => {
      const named = { languageCode: "en", name: `Product ${newId}` };
      return admin(
        `mutation($product: CreateProductInput!, $variant: CreateProductVariantInput!) {
          createProduct(input: $product) { id }
          createProductVariants(input: [$variant]) { id }
        }`,
        {
          product: {
            translations: [{ ...named, slug: `product-${newId}`, description: "A new product." }],
            facetValueIds: [categoryIdOf(newId), brandIdOf(newId)],
          },
          variant: {
            productId: newId,
            translations: [named],
            sku: `P${newId}`,
            price: priceOf(newId),
            stockOnHand: 100,
          },
        },
      );
    },
    ({ id, isUndo }) =>
      admin(
        "mutation($input: UpdateProductVariantInput!) { updateProductVariants(input: [$input]) { id } }",
        {
          input: { id: 3 * id - 2, price: priceOf(id) - (isUndo ? 0 : 100) },
        },
      ),
    // The category stays, because the server doesn't recompute collections.
    ({ id, isUndo }) => edit({ id, facetValueIds: [categoryIdOf(id), brandIdOf(isUndo ? id : id + 1)] }),
    ({ id, isUndo }) => edit({ id, enabled: isUndo }),
    ({ newId }) => admin("mutation($id: ID!) { deleteProduct(id: $id) { result } }", { id: newId }),
  ],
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
