// @ts-check
/** JSX-like templates for Preact that need no build step. */
import htm from "htm";
import { h } from "preact";

/** htm's type declarations don't describe its default export as a function. @type {any} */
const template = htm;

/** @type {(strings: TemplateStringsArray, ...values: unknown[]) => import("preact").VNode} */
export const html = template.bind(h);
