import { join } from "node:path"
import ts from "typescript"
import { root } from "./compiler.ts"

/** The language service of an editor that has this program open, as a file in `src`. */
export const editorOn = (program: string) => {
  const file = join(root, "src", "in-the-editor.ts")
  const service = ts.createLanguageService({
    getScriptFileNames: () => [file],
    getScriptVersion: () => "1",
    getScriptSnapshot: (name) => ts.ScriptSnapshot.fromString(name === file ? program : (ts.sys.readFile(name) ?? "")),
    getCurrentDirectory: () => root,
    getCompilationSettings: () => ({ strict: true, types: [], module: ts.ModuleKind.NodeNext }),
    getDefaultLibFileName: ts.getDefaultLibFilePath,
    fileExists: ts.sys.fileExists,
    readFile: ts.sys.readFile
  })
  return { file, service }
}
