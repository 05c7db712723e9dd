"""Sends new contents to a page in Chromium, and checks the rows that it shows after that.

Usage: live.py SCRIPT
"""

import sys
from pathlib import Path

from playwright.sync_api import sync_playwright


def page(groups: dict[str, list[str]]) -> str:
    """A page with the rows of each group."""
    sections = "".join(
        f'<section id="{group}"><div class="head">{len(rows)}</div><table><tbody>'
        + "".join(f'<tr id="{row}"><td>{row}</td></tr>' for row in rows)
        + "</tbody></table></section>"
        for group, rows in groups.items()
    )
    return f'<nav id="pages"></nav><span id="now"></span><main id="main">{sections}</main>'


SHOWN = """() => {
    const text = row => `${row.id} ${row.className}`.trim();
    const rows = group => [...group.querySelectorAll("tr")].map(text);
    return Object.fromEntries([...document.querySelectorAll("section")].map(group => [group.id, rows(group)]));
}"""


def main() -> None:
    script = Path(sys.argv[1]).read_text(encoding="utf-8")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        opened = browser.new_page()
        opened.set_content(page({"application": ["a", "b"], "progress": ["p", "q"]}))
        opened.evaluate("() => { window.EventSource = class {} }")
        opened.add_script_tag(content=script)
        steps = [
            # `p` moves to a new group, and `b` ends.
            (
                {"application": ["a"], "away-orders": ["p"], "progress": ["q"]},
                {"application": ["a", "b gone"], "progress": ["q"], "away-orders": ["p"]},
            ),
            # `q` moves to a group that is there already, and a new row comes last.
            (
                {"application": ["a"], "away-orders": ["n", "q", "p"]},
                {"application": ["a", "b gone"], "away-orders": ["p", "n", "q"]},
            ),
        ]
        for sent, wanted in steps:
            opened.evaluate("text => source.onmessage({ data: text })", page(sent))
            shown = opened.evaluate(SHOWN)
            assert shown == wanted, f"{shown}, and not {wanted}"
        browser.close()


if __name__ == "__main__":
    main()
