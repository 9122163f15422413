/** The page's forms, and its requests to the server. */
import { byId, setText } from "./dom.ts"

const form = (id: string): HTMLFormElement => {
  const found = byId(id)
  if (!(found instanceof HTMLFormElement)) throw new Error(`#${id} is not a form`)
  return found
}

export const typed = (id: string, name: string): string => String(new FormData(form(id)).get(name) ?? "")

export const field = (id: string, name: string): string => typed(id, name).trim()

export const onSubmit = (id: string, run: () => Promise<void>): void =>
  form(id).addEventListener("submit", (event) => {
    event.preventDefault()
    void run()
  })

export const confirmed = (question: string): Promise<boolean> =>
  new Promise((resolve) => {
    const dialog = byId("confirm")
    if (!(dialog instanceof HTMLDialogElement)) return resolve(false)
    setText(byId("question"), question)
    dialog.returnValue = "no"
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes"), { once: true })
    dialog.showModal()
  })

export const hasEnded = "ghostdb ui has ended, or does not answer"

export const post = async <A>(path: string, body: unknown, signal?: AbortSignal): Promise<A> => {
  const response = await fetch(path, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
    signal: signal ?? null
  }).catch(() => undefined)
  // A later `ghostdb ui` on the same port has another token, and so does not know this page's address.
  if (response === undefined || response.status === 404) throw new Error(hasEnded)
  const document = await response.json()
  if (!response.ok) throw new Error(typeof document.error === "string" ? document.error : `HTTP ${response.status}`)
  return document
}

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error))
