#!/usr/bin/env python3
"""Builds and runs the samples of a release against the working tree. `.ci/tests samples` calls this.

usage: cargo build --workspace --lib --example hello --message-format json | check.py COMMIT [all|PATH...]

A sample that the working tree has unchanged is skipped, because the working tree's own tests run it.
`all` skips nothing, and paths such as `docs` or `examples/lobby` select only those samples.
"""

import os
import re
import shutil
import sys
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from manifests import check_manifests
from pages import tested_blocks, write_samples
from processes import Terminal
from programs import build, library_options, programs_of, sources_of
from release import Failure, apply_edits, packages_of, unpack, upgrade_steps, version_of
from runs import run

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
WORK = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve() / "samples"
RELEASE = WORK / "release"

# If one sample does not compile, rustdoc compiles each of them alone.
PAGES_DEADLINE_S = 1800

ADVICE = """A program that follows the last release's documentation must keep working, so restore what it uses.
If users gain from the break, add an upgrade step to CHANGELOG.md, and its edit to .ci/samples/edits.toml."""


def main(commit, selection):
    messages = sys.stdin.readlines()
    shutil.rmtree(WORK, ignore_errors=True)
    unpack(ROOT, commit, RELEASE)
    old_packages, packages = packages_of(RELEASE), packages_of(ROOT)
    libraries = library_options(messages, old_packages)

    steps = upgrade_steps((ROOT / "CHANGELOG.md").read_text(), version_of(RELEASE))
    apply_edits(tomllib.loads((HERE / "edits.toml").read_text()).get("edit", []), steps, RELEASE)
    results = [passes(check_manifests, RELEASE, ROOT, packages)]

    if not selection:
        results.append(passes(check_pages, libraries, tested_blocks(packages)))
    elif "all" in selection or "docs" in selection:
        results.append(passes(check_pages, libraries, set()))

    results += check_programs(select(programs_of(RELEASE, old_packages), selection), libraries)
    if not all(results):
        raise Failure(ADVICE)


def select(programs, selection):
    paths = [program.path for program in programs]
    for path in selection:
        if path not in ["all", "docs", *paths]:
            raise Failure(f"the release has no program {path}; it has {', '.join(paths)}")

    if not selection:
        selection = [path for path in paths if sources_of(path, RELEASE) != sources_of(path, ROOT)]
    selected = [program for program in programs if "all" in selection or program.path in selection]
    print(f"--- {len(selected)} of {len(programs)} programs", flush=True)
    return selected


def check_pages(libraries, skipped):
    folder = WORK / "pages"
    folder.mkdir()
    count = write_samples(RELEASE, skipped, folder)
    print(f"--- {count} samples of the README and the manual", flush=True)
    if count == 0:
        return

    with Terminal() as terminal:
        rustdoc = terminal.start("rustdoc", "--test", "--edition=2024", "lib.rs", *libraries, folder=folder)
        rustdoc.succeeds(PAGES_DEADLINE_S)
        # Rustdoc also succeeds if it finds no sample.
        if sum(map(int, re.findall(r"(\d+) passed;", rustdoc.log.read_text()))) != count:
            raise rustdoc.failure(f"did not test all {count} samples")


def check_programs(programs, libraries):
    jobs = int(os.environ.get("CARGO_BUILD_JOBS", os.cpu_count()))
    with ThreadPoolExecutor(jobs) as pool:
        builds = [pool.submit(passes, build, program, libraries, WORK / "programs" / program.path) for program in programs]

    # They run alone and after the builds, because a busy machine could make them miss their timeouts.
    results = []
    for program, built in zip(programs, builds):
        print(f"--- {program.path}", flush=True)
        results.append(built.result() and passes(run, program))
    return results


def passes(check, *arguments):
    """Runs a check, and prints its failure instead of raising it, so that one run shows every failure."""
    try:
        check(*arguments)
    except Failure as failure:
        print(f"FAILED: {failure}", flush=True)
        return False
    return True


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    sys.exit(0 if passes(main, sys.argv[1], sys.argv[2:]) else 1)
