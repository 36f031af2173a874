"""Finds the code blocks of the README and the manual."""

import re
from pathlib import Path

BLOCK = re.compile(r"^```(?P<language>\w*)[^\n]*\n(?P<code>.*?)^```$", re.M | re.S)

# The listings of these pages of a release are parts of the program `tutorials`.
TUTORIALS = ["docs/first-cluster.md", "docs/tutorial.md"]


def pages_of(tree):
    return [tree / "README.md", *sorted(tree.glob("docs/*.md"))]


def blocks_of(page):
    """Returns a page's code blocks with their fences, which say how rustdoc treats them."""
    return [block[0] for block in BLOCK.finditer(page.read_text())]


def tested_blocks(packages):
    """Returns the code blocks of the pages that these packages' files `manual.rs` give to rustdoc."""
    blocks = set()
    for package in packages:
        listing = Path(package["manifest_path"]).parent / "src/manual.rs"
        if listing.is_file():
            for page in re.findall(r'"([^"]+\.md)"', listing.read_text()):
                blocks.update(blocks_of(listing.parent / page))
    return blocks


def write_samples(tree, skipped, folder):
    """Writes a crate whose doc tests are the Rust samples of a tree, except for `skipped`. Returns their number."""
    count, items = 0, []
    for page in pages_of(tree):
        if page.relative_to(tree).as_posix() in TUTORIALS:
            continue

        # The copy has empty lines in place of the other text, so that errors have the line numbers of the page.
        text, copy = page.read_text(), ""
        for block in BLOCK.finditer(text):
            if block["language"] == "rust" and block[0] not in skipped:
                copy += "\n" * (text.count("\n", 0, block.start()) - copy.count("\n")) + block[0]
                count += 1

        (folder / page.name).write_text(copy + "\n")
        items.append(f'#[doc = include_str!("{page.name}")] mod {page.stem.replace("-", "_")}_page {{}}\n')

    (folder / "lib.rs").write_text("".join(items))
    return count
