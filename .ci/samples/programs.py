"""Finds the programs of a release, and compiles them against the libraries that cargo has built from the working tree.

It calls rustc itself. A second cargo workspace would build the libraries again, or replace today's examples.
"""

import json
import os
import re
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from pages import TUTORIALS, blocks_of
from release import Failure

# The path of an example is that of a file or folder in a folder `examples`.
EXAMPLE = re.compile(r"(\w+/)*?examples/[^/]+")

# These targets make up the program `tutorials`: they extract the listings of its pages, compile them, and run each step.
TUTORIAL_TARGET = re.compile(r"tests/processes/(build\.rs|src/bin/tutorial/|tests/tutorial/)")

# The library of the package `starlings-tests`, which the tests of the tutorials use.
FIXTURES = "starlings_fixtures"

# These tests of the examples use the helpers of Starlings' own tests, so users do not copy them.
PRIVATE_TESTS = "processes"

# A target may use those of the kinds before it.
KINDS = ["custom-build", "lib", "bin", "example", "test"]


@dataclass
class Program:
    path: str
    package_folder: Path
    targets: list = field(default_factory=list)
    # `build` adds the executables, by their targets' names, and the tests.
    executables: dict = field(default_factory=dict)
    tests: list = field(default_factory=list)


def programs_of(release, packages):
    programs = {}
    for package in packages:
        for target in package["targets"]:
            path = program_of(Path(target["src_path"]).resolve().relative_to(release).as_posix())
            if path and target["name"] != PRIVATE_TESTS:
                program = Program(path, Path(package["manifest_path"]).parent)
                programs.setdefault(program.path, program).targets.append(target)
    return [programs[path] for path in sorted(programs)]


def program_of(source):
    """Returns the path of the program to which a target with this source file belongs, if there is one."""
    if TUTORIAL_TARGET.match(source):
        return "tutorials"
    found = EXAMPLE.match(source)
    return found and found[0]


def sources_of(path, tree):
    """Returns what a program is made of in a tree, for comparison with another tree."""
    if path == "tutorials":
        return [blocks_of(tree / page) for page in TUTORIALS if (tree / page).is_file()]
    if (tree / path).is_file():
        return (tree / path).read_bytes()

    files = [*(tree / path).rglob("*.rs"), *(tree / path).rglob("schemas.lock")]
    names = [file.relative_to(tree) for file in files]
    return {name: (tree / name).read_bytes() for name in names if PRIVATE_TESTS not in name.parts}


def library_options(messages, packages):
    """Returns the options with which rustc finds the dependencies of `packages` in the build that printed `messages`."""
    wanted = {dependency["name"].replace("-", "_") for package in packages for dependency in package["dependencies"]}
    wanted.add(FIXTURES)
    searched, candidates = set(), {}
    for message in map(json.loads, messages):
        if message["reason"] == "build-script-executed":
            searched.update(message["linked_paths"])
        if message["reason"] != "compiler-artifact":
            continue

        for file in message["filenames"]:
            # Each crate has a folder of its own.
            if file.endswith(".rmeta") or message["target"]["kind"] == ["proc-macro"]:
                searched.add(f"dependency={Path(file).parent}")
            if file.endswith(".rlib") and message["target"]["name"] in wanted:
                version = [int(number) for number in re.findall(r"\d+", re.split("[#@]", message["package_id"])[-1])]
                candidates.setdefault(message["target"]["name"], []).append((version, len(message["features"]), file))

    if "starlings" not in candidates:
        raise Failure("the input must be the JSON messages of a cargo build of the workspace")

    # Other crates may bring an older version of a library, and build scripts one with fewer features.
    externs = [f"--extern={name}={max(files)[-1]}" for name, files in candidates.items()]
    return [*(f"-L{folder}" for folder in sorted(searched)), *externs]


def build(program, libraries, folder):
    """Compiles a program's targets into `folder`, as cargo would."""
    folder.mkdir(parents=True)
    variables = os.environ | {"CARGO_MANIFEST_DIR": str(program.package_folder), "OUT_DIR": str(folder)}
    options = [*libraries, "--cap-lints=allow", "-Cstrip=symbols"]

    def execute(*command):
        ended = subprocess.run(command, cwd=program.package_folder, env=variables, capture_output=True, text=True)
        if ended.returncode != 0:
            raise Failure(f"{program.path} does not build:\n{ended.stderr}")

    for target in sorted(program.targets, key=lambda target: KINDS.index(target["kind"][0])):
        kind, name = target["kind"][0], target["name"]
        crate = name.replace("-", "_")
        output = folder / (f"lib{crate}.rlib" if kind == "lib" else f"{kind}-{name}")
        form = {"lib": "--crate-type=lib", "test": "--test"}.get(kind, "--crate-type=bin")
        execute("rustc", target["src_path"], form, "--crate-name", crate, "--edition", target["edition"], "-o", output, *options)

        if kind == "custom-build":
            execute(output)
        elif kind == "lib":
            options.append(f"--extern={crate}={output}")
        elif kind == "test":
            program.tests.append(output)
        else:
            program.executables[name] = output
            variables[f"CARGO_BIN_EXE_{name}"] = str(output)
