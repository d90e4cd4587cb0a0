import { join } from 'node:path';
import ts from 'typescript';
import { repositoryRoot } from '../conventions/repository.js';

/** An exported name, as the editor of a user shows it. */
export interface Export {
  /** The entry point that exports it. */
  readonly file: string;
  readonly name: string;
  /** The text of its docstring before the first tag. */
  readonly description: string;
  readonly hasExample: boolean;
}

/** Lists the exports of modules, and follows each re-export to its declaration. */
export function exportsOf(files: readonly string[]): readonly Export[] {
  const program = ts.createProgram(
    files.map((file) => join(repositoryRoot, file)),
    { module: ts.ModuleKind.NodeNext, customConditions: ['atoll-source'], noLib: true, types: [] },
  );
  const checker = program.getTypeChecker();
  return files.flatMap((file) => {
    const module = checker.getSymbolAtLocation(program.getSourceFile(join(repositoryRoot, file))!)!;
    return checker.getExportsOfModule(module).map((exported) => {
      const declared = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      return {
        file,
        name: exported.name,
        description: ts.displayPartsToString(declared.getDocumentationComment(checker)),
        hasExample: declared.getJsDocTags(checker).some(({ name }) => name === 'example'),
      };
    });
  });
}
