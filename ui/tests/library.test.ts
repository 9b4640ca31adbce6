// The modules that need no browser.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cli, quote } from "../src/lib/command";
import { compactJson, indentJson, joinObject, parseJson, splitObject, stringifyJson } from "../src/lib/json";
import { merge } from "../src/lib/merge";
import { strayWhitespace } from "../src/lib/whitespace";
import { diffFields, displayText, fromDrafts, mergeFields, toDraft } from "../src/screens/secrets/fields";
import { mergePatch } from "../src/screens/secrets/patch";
import { test } from "./harness/runner";

test("library: a quoted word reaches a program unchanged", { quick: true }, () => {
  const words = [
    "",
    "plain",
    "a b",
    "it's",
    '"',
    "$(echo x)",
    "`echo x`",
    "$HOME",
    "*",
    "~",
    "=x",
    "a;b",
    "#",
    "!!",
    "\\",
    "{a,b}",
    "é😀",
    "a\nb'\\",
    "\r\u001b[2J\u0085é1",
  ];
  const output = execFileSync("bash", ["-c", `printf '%s\\0' ${words.map(quote).join(" ")}`], { encoding: "utf8" });
  assert.deepEqual(output.split("\0").slice(0, -1), words);
  assert.doesNotMatch(words.map(quote).join(" "), /\p{Cc}/u);
  assert.equal(
    cli("kv get", { version: 0, mount: undefined, prefix: true }, "-a/b c"),
    "tenure kv get -version=0 -prefix -- '-a/b c'",
  );
});

test("library: JSON keeps its source text", { quick: true }, () => {
  const json = String.raw`{"z":1.10,"1":12345678901234567890123,"__proto__":{"a":[1e40,{},[]]},"s":"\u00e9 \"},:\\","":null}`;
  assert.equal(joinObject(splitObject(indentJson(json))), json);
  assert.equal(compactJson(indentJson(json)), json);
  assert.deepEqual(splitObject(" { } "), []);
  const plain = { a: [1, { b: [] }, {}], c: "x" };
  assert.equal(indentJson(JSON.stringify(plain)), JSON.stringify(plain, null, 2));
  assert.equal(stringifyJson(parseJson("[9007199254740993]")), "[9007199254740993]");
});

test("library: an edited value keeps its line ends", { quick: true }, () => {
  for (const text of ["a\nb\n", "a\r\nb\r\n", "a\r\nb\n", "a\rb", "\r\r\n"]) {
    const draft = toDraft(["key", JSON.stringify(text)]);
    assert(!draft.text.includes("\r"), "a textarea would change the text");
    assert.equal(fromDrafts([{ ...draft, source: undefined }]).get("key"), JSON.stringify(text));
  }
});

test("library: a merge keeps the changes of both sides", { quick: true }, () => {
  const fields = (json: string) => new Map(splitObject(json));
  const base = fields('{"a":1,"b":1,"c":1,"d":1,"e":1}');
  const { merged, overridden } = mergeFields(
    base,
    fields('{"a":2,"b":1,"c":2,"e":1,"f":1}'),
    fields('{"a":1,"b":3,"c":3,"d":1,"g":1}'),
  );
  assert.equal(joinObject(merged), '{"a":2,"b":3,"c":2,"g":1,"f":1}');
  assert.deepEqual(overridden, ["c"]);
});

test("library: lists and maps merge by entry, unless that would lift a restriction", { quick: true }, () => {
  assert.deepEqual(merge(["a", "b", "c"], ["a", "b", "d"], ["a", "c", "e"]), {
    value: ["a", "e", "d"],
    conflict: false,
  });
  assert.deepEqual(merge(["a", "b"], ["a"], ["b"]), { value: ["a"], conflict: true });
  assert.equal(merge(["a"], ["a", "b"], ["c", "a"], true).conflict, true);
  assert.deepEqual(merge({ a: 1, b: 1 }, { a: 2 }, { a: 1, b: 1, c: 1 }), { value: { a: 2, c: 1 }, conflict: false });
  assert.deepEqual(merge({ a: 1 }, { a: 2 }, { a: 3, b: 1 }), { value: { a: 2, b: 1 }, conflict: true });
});

test("library: white space around a text is named, except a file's last line end", { quick: true }, () => {
  const texts = ["a b", " a", "a\n", "a\nb\n", "a\nb \n", "\ta\u00a0"];
  assert.deepEqual(texts.map(strayWhitespace), [
    undefined,
    "starts with a space",
    "ends with a line break",
    undefined,
    "ends with a line break",
    "starts with a tab and ends with a space",
  ]);
});

test("library: a merge patch removes nested keys, and cannot store a null", { quick: true }, () => {
  const patch = (before: string, after: string) =>
    mergePatch(new Map(splitObject(before)), new Map(splitObject(after)));
  assert.equal(
    patch('{"a":1,"b":{"c":1,"d":null,"e":1},"f":1}', '{"a":1,"b":{"c":1.10,"d":null}}'),
    '{"b":{"c":1.10,"e":null},"f":null}',
  );
  assert.throws(() => patch('{"a":1}', '{"a":{"b":null}}'), /cannot store the null in b/);
});

test("library: unfinished JSON in the editor is a change, and can be displayed", { quick: true }, () => {
  for (const source of ['"ab', '"a\\', '"a""b"', "}"]) {
    assert.equal(diffFields(new Map([["k", '"ab"']]), new Map([["k", source]]))[0]?.change, "changed");
    assert.equal(displayText(source).trim(), source);
  }
});
