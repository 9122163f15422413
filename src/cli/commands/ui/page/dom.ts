/**
 * Helpers that find and create the page's elements. Text from users and nodes is never parsed as HTML, and its control
 * characters are shown as escapes.
 */
import { escapeControlsInLines } from "../../../terminal/escape.ts"

export const byId = (id: string): HTMLElement => {
  const found = document.getElementById(id)
  if (found === null) throw new Error(`the page has no #${id}`)
  return found
}

export type Child = Node | string

export const element = (tag: string, className: string, ...children: ReadonlyArray<Child>): HTMLElement => {
  const made = document.createElement(tag)
  if (className !== "") made.className = className
  made.append(...children.map((child) => (typeof child === "string" ? escapeControlsInLines(child) : child)))
  return made
}

export const svg = (tag: string, attributes: Readonly<Record<string, string>>): SVGElement => {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag)
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value)
  return made
}

/** Sets the text only if it differs: this avoids redrawing, and keeps the user's selection. */
export const setText = (target: Element, text: string): void => {
  const shown = escapeControlsInLines(text)
  if (target.textContent !== shown) target.textContent = shown
}

/** Makes an element for an address, which may wrap only before its port or after a dot of a host name. */
export const address = (text: string): HTMLElement => {
  const isName = /[a-z]/i.test(text) && !text.startsWith("[")
  const parts = text.split(isName ? /(?=:\d+$)|(?<=\.)/ : /(?=:\d+$)/)
  return element(
    "span",
    "address",
    ...parts.flatMap((part, i): ReadonlyArray<Child> => (i === 0 ? [part] : [document.createElement("wbr"), part]))
  )
}
