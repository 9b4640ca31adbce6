/** Describes the white space around a text, as in "ends with a space". A file's final line end does not count. */
export function strayWhitespace(text: string): string | undefined {
  const content = /\n./s.test(text) ? text.replace(/(?<=\S)\r?\n$/, "") : text;
  const name = (character: string) =>
    "\r\n".includes(character) ? "a line break" : character === "\t" ? "a tab" : "a space";
  const [first, last] = [/^\s/.exec(content)?.[0], /\s$/.exec(content)?.[0]];
  return (
    [first && `starts with ${name(first)}`, last && `ends with ${name(last)}`].filter(Boolean).join(" and ") ||
    undefined
  );
}
