"""Repeats the cases of alerts.yml with several clusters in one Prometheus. The arguments are files with the rules.

Each file may be for all clusters or, as in the Helm chart, for one: then it is named CLUSTER.yml, for east and west.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

Json = dict[str, Any]
CASES: list[Json] = yaml.safe_load(Path(__file__).with_name("alerts.yml").read_text())["tests"]
LABEL = "triumvir_cluster"


def series(case: Json, cluster: str) -> list[Json]:
    labelled = f'{{{LABEL}="{cluster}", '
    return [one | {"series": one["series"].replace("{", labelled)} for one in case["input_series"]]


def twins(case: Json) -> Json:
    """Two clusters with the same trouble have an alert each, whose text names the cluster."""

    def alert(one: Json, cluster: str) -> Json:
        texts = one["exp_annotations"] | {"summary": f"{cluster}: {one['exp_annotations']['summary']}"}
        return {"exp_labels": one["exp_labels"] | {LABEL: cluster}, "exp_annotations": texts}

    tests = [
        test | {"exp_alerts": [alert(one, cluster) for one in test["exp_alerts"] for cluster in ("east", "west")]}
        for test in case.get("alert_rule_test", [])
    ]
    return case | {"input_series": series(case, "east") + series(case, "west"), "alert_rule_test": tests}


def firing(test: Json, cluster: str) -> Json:
    """Expects the alerts of `test` from one cluster, whatever the others have."""
    fixed = {"alertname": test["alertname"], "alertstate": "firing", LABEL: cluster}

    def selector(labels: Json) -> str:
        return "ALERTS{" + ", ".join(f'{name}="{value}"' for name, value in labels.items()) + "}"

    samples = [{"labels": selector(one["exp_labels"] | fixed), "value": 1} for one in test["exp_alerts"]]
    return {"expr": selector(fixed), "eval_time": test["eval_time"], "exp_samples": samples}


def neighbours(clusters: dict[str, Json]) -> Json:
    """No cluster raises or hides an alert of another one. The cluster with the empty name lacks the label."""
    (interval,) = {case["interval"] for case in clusters.values()}
    tests = [firing(test, name) for name, case in clusters.items() for test in case.get("alert_rule_test", [])]
    for name, case in clusters.items():
        quiet = case.get("promql_expr_test", [])
        tests += [test | {"expr": test["expr"].replace("ALERTS{", f'ALERTS{{{LABEL}="{name}", ')} for test in quiet]
    for sample in (sample for test in tests for sample in test["exp_samples"]):
        sample["labels"] = sample["labels"].replace(f', {LABEL}=""', "")
    inputs = [one for name, case in clusters.items() for one in (series(case, name) if name else case["input_series"])]
    return {"name": "neighbours", "interval": interval, "input_series": inputs, "promql_expr_test": tests}


def main() -> None:
    rules = [str(Path(file).absolute()) for file in sys.argv[1:]]
    tests = [twins(case) for case in CASES]
    if len(rules) == 1:
        # The first case has nearly every trouble, so it appears both with and without the label.
        usual = [case for case in CASES if case["interval"] == CASES[0]["interval"]]
        tests.append(neighbours({"": CASES[0]} | {f"c{number}": case for number, case in enumerate(usual)}))
    else:
        tests.append(neighbours({"east": CASES[0], "west": CASES[1]}))
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump({"rule_files": rules, "evaluation_interval": "15s", "tests": tests}, file)
        file.flush()
        subprocess.run(["promtool", "test", "rules", file.name], check=True)


if __name__ == "__main__":
    main()
