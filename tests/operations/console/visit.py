"""Opens the console in Chromium from the file that `xdg-open` gets. Searches for a commit, and drains a participant.

Usage: visit.py FILE TRANSACTION PARTICIPANT
"""

import sys
from pathlib import Path

from playwright.sync_api import expect, sync_playwright

PATIENCE = 90_000


def main() -> None:
    file, txn, name = sys.argv[1:]
    expect.set_options(timeout=PATIENCE)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        page = browser.new_page()
        page.set_default_timeout(PATIENCE)
        page.goto(Path(file).as_uri(), wait_until="commit")
        page.get_by_role("searchbox").fill(txn)
        page.get_by_role("searchbox").press("Enter")
        expect(page.locator("h1")).to_have_text("Committed everywhere")
        page.get_by_role("link", name="Members", exact=True).click()
        row = page.get_by_role("row").filter(has_text=name)
        row.get_by_role("link", name="Drain").click()
        page.get_by_role("button", name=f"Drain {name}").click()
        expect(row).to_contain_text("drained")
        browser.close()


if __name__ == "__main__":
    main()
