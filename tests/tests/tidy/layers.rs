//! A module of the runtime or of the tables uses only its own layer and those below it, as the crate's `lib.rs` lists them.

use std::collections::BTreeMap;

use super::{code_lines, report, sources};

/// `Via::cast` redirects a pid to a router. A trait object would make every `Pid` a word larger.
const EXCEPTION: (&str, &str) = ("pid.rs", "use crate::routing::router::Router;");

/// The types to which higher layers add methods. A call of such a method needs no import.
struct Extended {
    /// The layer that defines the types. Those below it have none of them.
    layer: u32,
    impl_heads: &'static [&'static str],
}

struct File<'a> {
    path: &'a str,
    layer: u32,
    code: &'a str,
}

#[test]
fn the_runtime_uses_no_higher_layer() {
    let impl_heads = &["impl Node ", "impl Peer ", "impl Core ", "impl<A: Actor> Cx<A> "];
    check_layers("runtime/src/", &Extended { layer: 2, impl_heads });
}

#[test]
fn the_raft_database_does_not_use_the_persistence_of_actors() {
    let impl_heads = &["impl Tables ", "impl Database ", "impl Tx<'_> "];
    check_layers("extensions/tables/src/", &Extended { layer: 0, impl_heads });
}

fn check_layers(folder: &str, extended: &Extended) {
    let sources = sources(&[folder]);
    let layers = read_layers(sources.get(&format!("{folder}lib.rs")).unwrap());

    let mut files = Vec::new();
    for (path, text) in &sources {
        let path = path.strip_prefix(folder).unwrap();
        if path.ends_with(".rs") && !path.contains("tests") {
            let Some(&layer) = layers.get(first_word(path)) else {
                panic!("{path}: give its module a layer in lib.rs");
            };
            files.push(File { path, layer, code: text.split("\nmod tests {").next().unwrap() });
        }
    }
    let methods = layers_of_methods(&files, extended);

    let mut complaints = Vec::new();
    for File { path, layer, code } in files {
        for (number, line) in code_lines(code).filter(|(_, line)| (path, *line) != EXCEPTION) {
            let line = line.split('"').next().unwrap();
            // An exported macro names the paths that other crates see.
            let line = line.split("$crate::internal").next().unwrap();
            let imported =
                words_after("crate::", line).filter_map(|name| layers.get_key_value(name));
            let called = words_after(".", line)
                .filter_map(|name| methods.get_key_value(name))
                .filter(|(name, _)| line.contains(&format!(".{name}(")));
            for (name, _) in imported.chain(called).filter(|(_, other)| **other > layer) {
                complaints.push(format!("{folder}{path}:{number}: `{name}` is in a higher layer"));
            }
        }
    }
    report(&complaints);
}

fn read_layers(crate_root: &str) -> BTreeMap<&str, u32> {
    let mut layers = BTreeMap::new();
    for row in crate_root.lines().filter_map(|line| line.strip_prefix("//! | ")) {
        if let Ok(layer) = first_word(row).parse() {
            layers.extend(row.split('`').skip(1).step_by(2).map(|module| (module, layer)));
        }
    }
    layers
}

/// For each method of an [`Extended`] type, returns the lowest layer that has any function of that name.
fn layers_of_methods<'a>(files: &[File<'a>], extended: &Extended) -> BTreeMap<&'a str, u32> {
    let mut methods = BTreeMap::new();
    for file in files {
        for rest in extended.impl_heads.iter().flat_map(|head| file.code.split(head).skip(1)) {
            let block = rest.split("\n}").next().unwrap();
            methods.extend(words_after("fn ", block).map(|name| (name, file.layer)));
        }
    }

    for file in files {
        for name in words_after("fn ", file.code) {
            methods.entry(name).and_modify(|layer| *layer = file.layer.min(*layer));
        }
    }
    methods.retain(|_, layer| *layer > extended.layer);
    methods
}

fn words_after<'a>(mark: &'a str, text: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(mark).skip(1).map(first_word)
}

fn first_word(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap()
}
