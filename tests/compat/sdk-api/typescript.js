// Lets the compiler compare the declarations in release/dist with those in now/dist, and prints the claims that it rejects.
//
// A class can get members. Programs construct and match the other types, so those can get only optional fields.

import { readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import ts from "typescript";

const ENTRIES = ["index", "testing"];
const { options } = ts.convertCompilerOptionsFromJson(JSON.parse(readFileSync("now/tsconfig.json")).compilerOptions, ".");

// The compiler alone accepts a method with narrower parameters, and an object without an optional field.
const TYPES = `
type Fits<From extends To, To> = From;
type Public<T> = { [K in keyof T]: T[K] };
type Keys<T> = T extends unknown ? keyof T : never;
type Inputs<T, Of> = { [K in keyof Of]-?: T[K & keyof T] extends (...all: infer P) => unknown ? [P, Keys<P[number]>] : 0 };`;

const entryFile = (entry) => resolve(`release/dist/${entry}.d.ts`);
const release = ts.createProgram(ENTRIES.map(entryFile), options);
const checker = release.getTypeChecker();
const claims = [];
for (const entry of ENTRIES) {
  const module = checker.getSymbolAtLocation(release.getSourceFile(entryFile(entry)));
  const current = JSON.stringify(resolve(`now/dist/${entry}.js`));
  for (const symbol of checker.getExportsOfModule(module)) {
    const { name } = symbol;
    const [declaration] = (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol).declarations;
    const file = declaration.getSourceFile().fileName;
    const claim = (from, to, problem) => claims.push({ from, to, problem: `\`${name}\` ${problem}` });
    let [old, now] = [`import(${JSON.stringify(file.replace(/d\.ts$/, "js"))}).${name}`, `import(${current}).${name}`];

    // The released type gets another name, and its users get the current one. So each type is compared by itself.
    const text = readFileSync(file, "utf8").replace(/^ +#?private\b.*/gm, "");
    const renamed = text.replace(new RegExp(`^export (declare )?(abstract )?(class|interface|type) ${name}\\b`, "m"), "$&_");
    const isType = renamed !== text;
    if (isType) {
      writeFileSync(file, `${renamed}\nimport { ${name} } from ${current};\nexport { ${name} };\n`);
      old += "_";
    }
    if (checker.getTypeOfSymbol(module).getProperty(name)) claim(`typeof ${now}`, `typeof ${old}`, "is gone or has changed");
    if (!isType) continue;

    const parameters = declaration.typeParameters?.map((it, index) => (it.constraint ? "{}" : `{ parameter: ${index} }`));
    if (parameters) [old, now] = [`${old}<${parameters}>`, `${now}<${parameters}>`];
    claim(`Keys<${old}>`, `Keys<${now}>`, "has lost a member");
    claim(now, `Public<${old}>`, "provides other types");
    claim(`Inputs<${old}, ${old}>`, `Inputs<${now}, ${old}>`, "accepts fewer arguments");
    if (!ts.isClassDeclaration(declaration)) claim(old, now, "accepts fewer values");
  }
}

writeFileSync("claims.ts", claims.map(({ from, to }, line) => `type _${line} = Fits<${from}, ${to}>;`).join("\n") + TYPES);
const program = ts.createProgram(["claims.ts"], options);
for (const { file, start, messageText } of ts.getPreEmitDiagnostics(program)) {
  console.error(ts.flattenDiagnosticMessageText(messageText, "\n"));
  console.log(claims[file.getLineAndCharacterOfPosition(start).line].problem);
}
