"""Logs in to the console at Keycloak in Chromium: as an operator, as a viewer, and as somebody without a role.

Usage: browser.py CONSOLE ISSUER
"""

import sys

from playwright.sync_api import Browser, Page, expect, sync_playwright

PATIENCE = 90_000


def log_in(browser: Browser, url: str, name: str) -> Page:
    page = browser.new_context(ignore_https_errors=True).new_page()
    page.set_default_timeout(PATIENCE)
    page.goto(url)
    page.locator("#username").fill(name)
    page.locator("#password").fill(name)
    page.locator("#kc-login").click()
    return page


def operate(browser: Browser, console: str, issuer: str) -> None:
    page = log_in(browser, f"{console}/console/members", "alice")
    expect(page.locator("footer")).to_contain_text("You are alice, with the role operator")
    assert page.url == f"{console}/console/members", page.url
    assert page.evaluate("document.cookie.includes('triumvir')") is False
    row = page.get_by_role("row").filter(has_text="stock")
    row.get_by_role("link", name="Drain").click()
    page.get_by_role("button", name="Drain stock").click()
    expect(row).to_contain_text("drained")

    # A page at another port is of the same site, so the browser sends the cookie with its form.
    form = f'<form method="post" action="{console}/console/drain/orders"><button>Win</button></form>'
    page.route(f"{issuer}/prize", lambda route: route.fulfill(content_type="text/html", body=form))
    page.goto(f"{issuer}/prize")
    page.get_by_role("button").click()
    expect(page.locator("h1")).to_have_text("Nothing was done")

    # An open page whose session is gone logs in again by itself.
    page.goto(f"{console}/console/audit")
    page.context.clear_cookies(name="__Host-triumvir-session")
    with page.expect_response(lambda response: "/console/callback" in response.url):
        page.evaluate("new EventSource(location.pathname + '?live').onerror = () => (source.close(), source.onerror())")
    expect(page.locator("h1")).to_contain_text("Alice made the last change")

    page.get_by_role("button", name="Log out").click()
    page.get_by_role("link", name="Log out at the issuer").click()
    page.locator("#kc-logout").click()
    expect(page.get_by_role("heading", name="You are logged out")).to_be_visible()
    page.goto(console)
    expect(page.locator("#username")).to_be_visible()


def main() -> None:
    console, issuer = sys.argv[1:]
    expect.set_options(timeout=PATIENCE)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path="/usr/bin/chromium", args=["--no-sandbox"])
        operate(browser, console, issuer)
        viewer = log_in(browser, f"{console}/console/resume/stock", "vera")
        expect(viewer.locator("h1")).to_have_text("Only an operator can do this")
        stranger = log_in(browser, console, "sam")
        expect(stranger.locator("main")).to_contain_text("gives a role to sam")
        browser.close()


if __name__ == "__main__":
    main()
