"""Takes a release from the git history, and upgrades its samples as a user would."""

import json
import re
import subprocess
import tomllib


class Failure(Exception):
    """A check has failed. The text says which, and what to change."""


def unpack(repository, commit, folder):
    def git(*arguments):
        return subprocess.run(["git", *arguments], cwd=repository, capture_output=True)

    shallow = git("rev-parse", "--is-shallow-repository")
    if shallow.returncode != 0:
        raise Failure(f"the samples come from the git history, which cannot be read:\n{shallow.stderr.decode()}")

    archive = git("archive", commit)
    if archive.returncode != 0 and shallow.stdout.strip() == b"true":
        raise Failure(f"this clone is shallow, and does not have commit {commit}: run `git fetch --unshallow`")
    if archive.returncode != 0:
        raise Failure(f"cannot read commit {commit}, the `last_release` of .ci/setup:\n{archive.stderr.decode()}")

    folder.mkdir(parents=True)
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)


def packages_of(workspace):
    """Returns cargo's description of each member of a workspace."""
    command = ["cargo", "metadata", "--no-deps", "--offline", "--format-version", "1"]
    return json.loads(subprocess.check_output(command, cwd=workspace))["packages"]


def version_of(workspace):
    return tomllib.loads((workspace / "Cargo.toml").read_text())["workspace"]["package"]["version"]


def upgrade_steps(changelog, version):
    """Returns the bold beginnings of the bullets that say how to upgrade from a version."""
    heading = rf"^### Upgrading from {re.escape(version)}$"
    section = re.search(heading + r"(.*?)(?=^#{2,3} |\Z)", changelog, re.M | re.S)
    if not section:
        return []
    return re.findall(r"^- \*\*(.+?)\*\*", section[1], re.M)


def apply_edits(edits, steps, folder):
    for edit in edits:
        step, old = edit["step"], edit["old"]
        if step not in steps:
            raise Failure(f"edits.toml names the step {step!r}, but the upgrade steps of CHANGELOG.md are {steps}")

        for name in edit["files"]:
            file = folder / name
            if not file.is_file() or old not in file.read_text():
                raise Failure(f"an edit of the step {step!r} does not apply: the release's {name} lacks {old!r}")
            file.write_text(file.read_text().replace(old, edit["new"]))
