#!/usr/bin/env python3
"""Compares the dependencies with an extract of the RustSec advisories, without the network. Needs Python 3.11.

usage: advisories.py check [FOLDER]    fails if a Cargo.lock has an affected version or a crate that the extract lacks,
                                       or if Cargo.toml admits an affected version
       advisories.py extract CLONE     writes advisories.toml anew, from HEAD of a clone of rustsec/advisory-db
"""

import datetime
import json
import operator
import os
import re
import subprocess
import sys
import textwrap
import tomllib
from pathlib import Path

EXTRACT = Path(__file__).resolve().with_suffix(".toml")
ROOT = EXTRACT.parent.parent

# An older extract is a warning only: what passed yesterday passes today.
AGE_DAYS_MAX = 31

# Kinds of advisories that name no defect, and are warnings.
NOTICES = ("unmaintained", "notice")

# Advisories that are only warnings in one lock file, because no fixed version is available and the code never runs.
ACCEPTED = {
    # kameo needs libp2p 0.56, which needs hickory 0.25 for DNS and mDNS. The benchmark uses neither.
    "benches/kameo_remote/Cargo.lock": (
        "RUSTSEC-2026-0118", "RUSTSEC-2026-0119", "RUSTSEC-2026-0487", "RUSTSEC-2026-0489", "RUSTSEC-2026-0490",
        "RUSTSEC-2026-0491", "RUSTSEC-2026-0504", "RUSTSEC-2026-0505", "RUSTSEC-2026-0511", "RUSTSEC-2026-0512",
        "RUSTSEC-2026-0514", "RUSTSEC-2026-0530", "RUSTSEC-2026-0531", "RUSTSEC-2026-0532", "RUSTSEC-2026-0549",
        "RUSTSEC-2026-0550", "RUSTSEC-2026-0551",
    ),
}

COMPARISONS = {">=": operator.ge, "<=": operator.le, ">": operator.gt, "<": operator.lt, "=": operator.eq}

HEAD = """\
# Facts from the RustSec Advisory Database (https://github.com/rustsec/advisory-db), by its contributors: CC0 1.0,
# and CC BY 4.0 for entries that it has from the GitHub Advisory Database.
# Written by `advisories.py extract`. Complete for `crates` up to `date`. Later entries were added one by one.
"""


def version(text):
    """A key that sorts as semantic versions do. Numbers that are left out count as 0."""
    release, _, pre = text.partition("+")[0].partition("-")
    numbers = ([int(number) for number in release.split(".")] + [0, 0])[:3]
    return numbers, not pre, [(0, int(part)) if part.isdigit() else (1, part) for part in pre.split(".")]


def bounds(requirement):
    """The signs and versions of a requirement such as `>= 1.2, < 1.3`."""
    return [re.fullmatch(r"\s*([<>=^~]*)\s*(\S+)\s*", part).groups() for part in requirement.split(",")]


def holds(text, sign, bound):
    have, limit = version(text), version(bound)
    given = min(bound.count(".") + 1, 3)
    if sign in COMPARISONS:
        compare = COMPARISONS[sign]
        return compare(have, limit) if given == 3 else compare(have[0][:given], limit[0][:given])
    first = next((at + 1 for at, number in enumerate(limit[0]) if number), 3)
    fixed = min(given, {"~": 2, "^": first, "": first}[sign])
    return have >= limit and have[0][:fixed] == limit[0][:fixed]


def admits(requirement, text):
    return all(holds(text, sign, bound) for sign, bound in bounds(requirement))


def affects(advisory, text):
    return not any(admits(requirement, text) for requirement in advisory["safe"])


def edges(requirements):
    """The versions at which one of the requirements may begin or cease to hold."""
    for requirement in requirements:
        for _, bound in bounds(requirement):
            major, minor, patch = version(bound)[0]
            yield from (f"{major}.{minor}.{patch}", f"{major}.{minor}.{patch + 1}", f"{major}.{minor + 1}.0")


def read(path):
    return tomllib.loads(path.read_text(encoding="utf-8"))


def lock_files(folder):
    """Every Cargo.lock below a folder, except in hidden folders and in those that cargo builds in."""
    for parent, folders, files in os.walk(folder):
        is_skipped = "CACHEDIR.TAG" in files
        folders[:] = [] if is_skipped else sorted(it for it in folders if it != "target" and not it.startswith("."))
        if "Cargo.lock" in files:
            yield Path(parent, "Cargo.lock")


def locked(folder):
    """The lock file, name and version of every third-party package."""
    return [
        (path.relative_to(folder).as_posix(), it["name"], it["version"])
        for path in lock_files(folder)
        for it in read(path)["package"]
        if "source" in it
    ]


def findings(advisory, packages, dependencies):
    """Each file that the advisory applies to, with the reason."""
    crate = advisory["crate"]
    for lock_file, name, text in packages:
        if name == crate and affects(advisory, text):
            yield lock_file, f"has {crate} {text}"
    # Programs that depend on Starlings do not get its lock file.
    if crate in dependencies:
        wanted = dependencies[crate]
        wanted = wanted if isinstance(wanted, str) else wanted["version"]
        bad = [it for it in edges([wanted, *advisory["safe"]]) if admits(wanted, it) and affects(advisory, it)]
        if bad:
            yield "Cargo.toml", f"admits {crate} {min(bad, key=version)}"


def check(folder, today):
    """Prints errors and warnings, and returns whether there was no error."""
    known, packages, is_good = read(EXTRACT), locked(folder), True
    dependencies = read(folder / "Cargo.toml")["workspace"]["dependencies"]
    for name, advisory in known["advisories"].items():
        for file, finding in findings(advisory, packages, dependencies):
            is_notice = advisory["kind"] in NOTICES or name in ACCEPTED.get(file, ())
            is_good &= is_notice
            safe = " or ".join(advisory["safe"]) or "none"
            print(f"{'warning' if is_notice else 'error'}: {file} {finding}: {name}, {advisory['kind']}; safe: {safe}")
    if unknown := sorted({name for _, name, _ in packages} - set(known["crates"].split())):
        is_good = False
        print(f"error: not checked until the next `advisories.py extract`: {', '.join(unknown)}")
    if (today - known["date"]).days > AGE_DAYS_MAX:
        print(f"warning: the advisories are of {known['date']}: run `advisories.py extract`")
    return is_good


def extract(clone):
    def git(*words):
        return subprocess.check_output(["git", "-C", clone, *words], encoding="utf-8")

    commit, date = git("log", "-1", "--format=%H %cs").split()
    crates = sorted({name for _, name, _ in locked(ROOT)})
    # An old clone takes nothing away.
    advisories = {name: it for name, it in read(EXTRACT)["advisories"].items() if it["crate"] in crates}
    for path in git("ls-tree", "-r", "--name-only", "HEAD", *(f"crates/{it}/" for it in crates)).split():
        front = tomllib.loads(git("show", f"HEAD:{path}").split("```")[1].removeprefix("toml"))
        about, versions = front["advisory"], front["versions"]
        advisories[about["id"]] = {
            "crate": about["package"],
            "kind": about.get("informational", "vulnerability"),
            "safe": versions["patched"] + versions.get("unaffected", []),
        }
        if "withdrawn" in about:
            del advisories[about["id"]]
    lines = [HEAD, f"date = {date}", f'commit = "{commit}"', 'crates = """']
    lines += [*textwrap.wrap(" ".join(crates), 120, break_on_hyphens=False), '"""', "", "[advisories]"]
    for name, advisory in sorted(advisories.items()):
        fields = ", ".join(f"{key} = {json.dumps(value)}" for key, value in advisory.items())
        lines.append(f"{name} = {{ {fields} }}")
    EXTRACT.write_text("\n".join(lines) + "\n", encoding="utf-8")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["check", *folder] if len(folder) <= 1:
            sys.exit(0 if check(Path(folder[0]) if folder else ROOT, datetime.date.today()) else 1)
        case ["extract", clone]:
            extract(clone)
        case _:
            sys.exit(__doc__)
