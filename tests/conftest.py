"""Makes a plain `pytest` at the root of the repository run the tests of the Python client.

pytest loads this file at its start. Otherwise it would collect the examples, which need servers.
"""

import subprocess
import sys
from pathlib import Path


def pytest_cmdline_main(config):
    if config.option.file_or_dir:
        return None
    command = [sys.executable, "-m", "pytest", *config.invocation_params.args]
    return subprocess.call(command, cwd=Path(__file__).parents[1] / "clients/python")
