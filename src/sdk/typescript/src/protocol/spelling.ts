// Recognizes misspelled names of options.

/** A name without case, separators, a leading `if`, and a unit of time, `Id` or a plural at its end. */
function stem(name: string): string {
  return name
    .replace(/^if(?=[A-Z_])|Id$/g, "")
    .replace(/(?:_|(?=[A-Z]))(?:[mM]s|MS|[mM]illis(?:econds)?|[sS]ec(?:ond)?s?)$|s$/, "")
    .replace(/[-_]/g, "")
    .toLowerCase();
}

/** Whether this many insertions, deletions, replacements or swaps of letters make two words equal. */
function isWithin(edits: number, a: string, b: string): boolean {
  if (a === b) return true;
  if (a[0] === b[0]) return isWithin(edits, a.slice(1), b.slice(1));
  if (edits === 0) return false;
  const after = (inA: number, inB: number): boolean => isWithin(edits - 1, a.slice(inA), b.slice(inB));
  return after(1, 0) || after(0, 1) || after(1, 1) || (a[0] === b[1] && a[1] === b[0] && after(2, 2));
}

/** Whether `name` is probably meant to be `known`. Short words such as `mode` and `code` are similar by chance. */
export function isMisspelling(name: string, known: string): boolean {
  const edits = known.length < 5 ? 0 : known.length < 9 ? 1 : 2;
  return stem(name) === stem(known) || isWithin(edits, name.toLowerCase(), known.toLowerCase());
}
