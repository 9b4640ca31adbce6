// The .env rules, against the vectors that the CLI's tests also read.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import vectors from "../../tests/vectors/dotenv.json";
import { decodeFile, formatDotenv, parseDotenv } from "../src/screens/secrets/dotenv";
import { test } from "./harness/runner";

test("dotenv: files are decoded by their byte order mark", { quick: true }, () => {
  for (const { name, hex, text } of vectors.decode) {
    const decode = () => decodeFile(Buffer.from(hex, "hex"));

    if (text === null) assert.throws(decode, TypeError, name);
    else assert.equal(decode(), text, name);
  }
});

test("dotenv: parsing returns values, duplicates and unresolved references", { quick: true }, () => {
  for (const { text, ...expected } of vectors.parse)
    assert.deepEqual({ name: expected.name, ...parseDotenv(text) }, expected);
});

test("dotenv: an error names only the line and the reason", { quick: true }, () => {
  for (const { name, text, line, reason } of vectors.parse_errors)
    assert.throws(() => parseDotenv(text), { message: `Line ${line} ${reason}.` }, name);
});

const format = (fields: unknown[][]) =>
  formatDotenv(new Map(fields.map(([key, value]) => [key as string, JSON.stringify(value)])));
const byKind = (findings: { kind: string; keys: string[] }[]) =>
  Object.fromEntries(findings.map(({ kind, keys }) => [kind, keys]));

test("dotenv: an export fails if a shell would lose a value", { quick: true }, () => {
  for (const { name, fields, errors } of vectors.format_errors) {
    const file = format(fields);

    assert.deepEqual([file.text, byKind(file.errors)], ["", errors], name);
  }
});

test("dotenv: an export names the keys that some readers get wrong", { quick: true }, () => {
  for (const { fields, ...expected } of vectors.format) {
    const { text, converted, warnings } = format(fields);

    assert.deepEqual({ name: expected.name, text, converted, warnings: byKind(warnings) }, expected);
  }

  assert.equal(formatDotenv(new Map([["n", "[1.10]"]])).text, "n='[1.10]'\n");
});

test("dotenv: an export gives the import and a shell the stored values", { quick: true }, () => {
  const values = vectors.format.flatMap(({ fields }) => fields.map(([, value]) => value));

  for (const value of values.filter((each) => typeof each === "string")) {
    const { text } = formatDotenv(new Map([["K", JSON.stringify(value)]]));
    assert.deepEqual(parseDotenv(text), { values: [["K", value]], duplicates: [], references: [] });

    if (!value.includes("\r"))
      assert.equal(execFileSync("bash", ["-c", `${text} printf %s "$K"`], { encoding: "utf8" }), value);
  }
});
