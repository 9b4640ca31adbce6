"""Lets a drill run a guide's own commands, so that it never tests a copy of them.

A drill names an excerpt on a line of its own, in an `sh` block. PAGE is relative to docs/.

    @PAGE#ANCHOR         all `sh` and `bash` blocks between that heading and the next
    @PAGE#ANCHOR TEXT    the only block or inline `tenure` command there that contains TEXT

The excerpt runs in the drill's shell. Its standard output is also saved in the file `printed`. In an
inline command, a placeholder such as `<lease ID>` becomes the variable `$lease_id`. TEXT can also
select an `hcl` block, which is printed.

An `output` block whose only line is `@PAGE#ANCHOR` stands for the only `output` block of that section.
"""

import re
import textwrap
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"
REFERENCE = re.compile(r"^ *@(\S+\.md)#(\S+)(?: (.+))?$", re.MULTILINE)
HEADING = re.compile(r"^##+ (.+)$", re.MULTILINE)
BLOCK = re.compile(r"^ *```(?:sh|bash)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
HCL_BLOCK = re.compile(r"^ *```hcl\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
OUTPUT_BLOCK = re.compile(r"^```output\n.*?^```", re.MULTILINE | re.DOTALL)
OUTPUT_REFERENCE = re.compile(r"^```output\n@(\S+\.md)#(\S+)\n```", re.MULTILINE)
INLINE_COMMAND = re.compile(r"`(tenure [^`\n]+)`")
PLACEHOLDER = re.compile(r"<([A-Za-z ]+)>")


def expand_excerpts(drill: str) -> str:
    """Replaces each reference by its commands. Raises LookupError if one is stale or ambiguous."""
    return REFERENCE.sub(excerpt, OUTPUT_REFERENCE.sub(shown_output, drill))


def shown_output(reference: re.Match[str]) -> str:
    """Returns the `output` block that a reference selects."""
    page, anchor = reference.groups()
    blocks = OUTPUT_BLOCK.findall(read_section(page, anchor))

    if len(blocks) != 1:
        raise LookupError(f"{page}#{anchor} has {len(blocks)} output blocks")

    return blocks[0]


def excerpted_pages(drill: str) -> list[str]:
    """Returns the text of each page that the drill takes commands from."""
    return [(DOCS / page).read_text() for page in {page for page, _, _ in REFERENCE.findall(drill)}]


def excerpt(reference: re.Match[str]) -> str:
    """Returns the commands that a reference selects."""
    page, anchor, text = reference.groups()
    section = read_section(page, anchor)
    commands = [textwrap.dedent(block) for block in BLOCK.findall(section)]

    if text:
        commands += [f"cat <<'HCL'\n{block}HCL\n" for block in HCL_BLOCK.findall(section)]
        commands += [PLACEHOLDER.sub(variable, command) + "\n" for command in INLINE_COMMAND.findall(section)]
        commands = [command for command in commands if text in command]

    if not commands or (text and len(commands) > 1):
        raise LookupError(f"{reference[0]} matches {len(commands)} commands")

    return "{\n" + "".join(commands) + "} >printed\ncat printed"


def read_section(page: str, anchor: str) -> str:
    """Returns the text between a heading and the next one."""
    parts = HEADING.split((DOCS / page).read_text())

    for heading, section in zip(parts[1::2], parts[2::2]):
        if re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") == anchor:
            return section

    raise LookupError(f"{page} has no section #{anchor}")


def variable(placeholder: re.Match[str]) -> str:
    """Returns the quoted shell variable for a placeholder."""
    name = placeholder[1].lower().replace(" ", "_")
    return f'"${name}"'
