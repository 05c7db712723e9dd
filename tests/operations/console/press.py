"""Opens a page in Chromium, presses a button, and prints the address and the heading of the page that follows.

Usage: press.py URL BUTTON
"""

import sys

from playwright.sync_api import sync_playwright


def main() -> None:
    url, name = sys.argv[1:]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        page = browser.new_page()
        page.set_default_timeout(90_000)
        page.goto(url)
        with page.expect_navigation():
            page.get_by_role("button", name=name).click()
        heading = page.locator("h1")
        print(page.url, heading.inner_text() if heading.count() else page.inner_text("body"))
        browser.close()


if __name__ == "__main__":
    main()
