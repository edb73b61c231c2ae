// Recognizes misspelled names of options.

/** A name without case, separators, a leading `if` or `expected`, and a unit of time, `Id` or a plural at its end. */
function stem(name: string): string {
  return name
    .replace(/^(?:if|expected)(?=[A-Z_])|Id$/g, "")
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

/** Short words such as `mode` and `code` are similar by chance, so only a swap counts for them. */
function isSimilar(word: string, known: string): boolean {
  if (known.length >= 5) return isWithin(known.length < 9 ? 1 : 2, word, known);
  const letters = (text: string): string => text.split("").sort().join("");
  return isWithin(1, word, known) && letters(word) === letters(known);
}

/** Whether `name` is probably meant to be `known`. */
export function isMisspelling(name: string, known: string): boolean {
  return isSimilar(stem(name), stem(known)) || isSimilar(name.toLowerCase(), known.toLowerCase());
}
