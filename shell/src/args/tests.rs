use super::*;

fn parsed(words: &[&str]) -> Result<Action, Error> {
    parse(words.iter().map(OsString::from))
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn args(words: &[&str]) -> Args {
    let (Action::Shell(args) | Action::Observe(args)) = parsed(words).unwrap() else {
        panic!("{words:?} starts no node")
    };
    args
}

fn printed(line: &str) -> String {
    let Action::Print(text) = parsed(&words(line)).unwrap() else {
        panic!("{line} prints nothing")
    };
    text
}

fn named(node: &str, address: Option<&str>) -> Peer {
    Peer::Named { node: node.to_owned(), address: address.map(ToOwned::to_owned) }
}

#[test]
fn the_grammar_is_consistent() {
    grammar::program().debug_assert();
}

#[test]
fn options_come_in_both_forms() {
    let line = "shell --name=a@h --connect b@h=1.2.3.4:5 --connect=c@h=:6 --json --connect d@h --connect [::1]:7";
    let args = args(&words(line));
    assert_eq!((&*args.name, args.json), ("a@h", true));
    let by_address = Peer::At("[::1]:7".to_owned());
    let connect =
        [named("b@h", Some("1.2.3.4:5")), named("c@h", Some(":6")), named("d@h", None), by_address];
    assert_eq!(args.connect, connect);
}

#[test]
fn options_may_be_repeated_and_their_values_may_begin_with_a_hyphen() {
    let options = "--name x@h --name -a@h --listen -l --connect -b@h --discover -d --discover e --cookie-file -c \
        --observer -h";
    for mode in ["shell", "attach n@h", "observe"] {
        let args = args(&words(&format!("{mode} {options}")));
        assert_eq!((&*args.name, args.listen.as_deref()), ("-a@h", Some("-l")));
        assert_eq!((args.connect, args.discover), (vec![named("-b@h", None)], words_of("-d e")));
        assert_eq!((args.cookie_file, args.observer.as_deref()), (Some("-c".into()), Some("-h")));
    }
    let line = "shell --name a@h --tables-file --json --hidden --hidden --json --json --eval old --eval --";
    let shell = args(&words(line));
    assert_eq!(shell.tables.file, Some("--json".into()));
    assert_eq!(shell.script.unwrap().concat(), "--");
    assert!(shell.hidden && shell.json && !shell.is_one_shot);
    assert_eq!(args(&words("attach --json --name a@h n@h")).attach, Some(named("n@h", None)));
    assert!(args(&words("attach n@localhost --name=")).name.starts_with("attach-"));
    assert!(args(&words("shell --name a@h --eval=")).script.is_some());
    assert!(args(&words("shell --name a@h")).script.is_none());
    for (line, host) in [("names", "localhost"), ("names h:1", "h:1")] {
        assert_eq!(parsed(&words(line)).unwrap(), Action::Names(host.to_owned()));
    }
}

#[test]
fn an_argument_that_a_subcommand_has_no_use_for_is_refused() {
    let options =
        ["attach n@h --hidden", "attach n@h --tables-file f", "observe --connect n@h --json"];
    for line in ["names h x", "version x", "help me now"].into_iter().chain(options) {
        assert!(parsed(&words(line)).is_err(), "{line}");
    }
}

fn words_of(line: &str) -> Vec<String> {
    words(line).into_iter().map(ToOwned::to_owned).collect()
}

#[test]
fn the_version_and_the_help_have_several_spellings() {
    for line in ["-V", "--version", "version", "shell -V", "attach --version", "-V x"] {
        assert_eq!(printed(line), VERSION, "{line}");
    }
    for line in ["-h", "help", "help me", "help --all", "--help shell"] {
        assert_eq!(printed(line), printed("--help"), "{line}");
    }
}

#[test]
fn each_subcommand_has_its_own_help() {
    for name in ["shell", "attach", "observe", "names", "verify", "restore", "completions"] {
        let help = printed(&format!("{name} --help"));
        assert!(help.contains(&format!("Usage: starlings {name} ")), "{help}");
        assert_eq!(printed(&format!("help {name}")), help);
        assert!(printed("help").contains(&format!("\n  {name} ")));
    }
    assert!(printed("shell -h").contains("cache open CACHE"));
    let attach = printed("attach -h");
    assert!(
        attach.contains("top [NODE]") && attach.contains("shuts down only the shell's own node")
    );
    assert!(!attach.contains("cache open") && !attach.contains("--tables"), "{attach}");
}

#[test]
fn each_shell_has_a_completion_script() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = printed(&format!("completions {shell}"));
        assert!(script.contains("attach") && script.contains("cookie-file"), "{shell}");
    }
}

#[test]
fn what_is_wrong_is_named() {
    for (line, said) in [
        ("shell --name a@h --loud", "--loud"),
        ("shell --name", "--name"),
        ("shell --name=", "--name"),
        ("shell", "--name"),
        ("shell --name a@h b", "'b'"),
        ("shell --name a@h --hidden --tables a@h", "hidden"),
        ("attach", "<NODE>"),
        ("attach n@h --tables n@h", "--tables"),
        ("observe", "--discover"),
        ("sing", "sing"),
        ("", "Usage"),
        ("verify", "<BACKUP>"),
        ("verify b --name a@h", "--name"),
        ("verify a b", "'b'"),
        ("restore b --name=a@h", "--tables-file"),
        ("restore b --name a@h --tables-file --json", "--tables-file"),
        ("completions dos", "powershell"),
    ] {
        let error = parsed(&words(line)).unwrap_err().to_string();
        assert!(error.contains(said), "{line}: {error}");
    }
}

#[cfg(unix)]
#[test]
fn a_path_need_not_be_utf8_but_a_name_must() {
    let bytes = || <OsString as std::os::unix::ffi::OsStringExt>::from_vec(vec![0xff]);
    assert!(parse(["verify".into(), bytes()]).is_ok());
    assert!(parse(["attach".into(), "n@h".into(), "--cookie-file".into(), bytes()]).is_ok());
    assert!(parse(["attach".into(), bytes()]).unwrap_err().to_string().contains("UTF-8"));
}

#[test]
fn lists_of_nodes_may_have_trailing_commas_line_ends_and_spaces() {
    for list in ["a@h,b@h,", " a@h , b@h ", "a@h b@h", "a@h\r\nb@h\r\n", "a@h\rb@h", ",a@h,,b@h"] {
        let args = args(&["shell", "--name", "a@h", "--tables", list, "--connect", list]);
        assert_eq!(args.tables.voters(), Some(&words_of("a@h b@h")), "{list:?}");
        assert_eq!(args.connect, [named("a@h", None), named("b@h", None)], "{list:?}");
    }
    let spaced = args(&["observe", "--connect", "a@h = h:1,"]);
    assert_eq!(spaced.connect, [named("a@h", Some("h:1"))]);
    assert_eq!(args(&["observe", "--connect", ""]).connect, [named("", None)]);
}

#[test]
fn a_second_list_of_voters_replaces_the_first_with_a_warning() {
    let tables = args(&words("shell --name a@h --tables a@h --tables b@h")).tables;
    assert_eq!(tables.voters(), Some(&words_of("b@h")));
    assert!(tables.warning().unwrap().contains("(b@h)"));
    assert_eq!(args(&words("shell --name a@h --tables a@h --tables a@h,")).tables.warning(), None);
}

#[test]
fn the_words_after_the_node_are_one_command() {
    let script = |words: &[&str]| args(&[&["attach", "n@h"], words].concat()).script.unwrap();
    assert_eq!(script(&["call", "c", "add", "-1", "--json"]), ["", "call c add -1"]);
    assert_eq!(script(&["x", "a b", "", "[1, 2]", "a;b"]), ["", r#"x "a b" "" [1, 2] a;b"#]);
    assert_eq!(script(&["--", "drop", "--all"]), ["", "drop --all"]);
    assert_eq!(script(&["top;tree n@h", "--eval", "stats"]), ["stats", "top", "tree n@h"]);
}

#[test]
fn a_random_name_takes_the_host_of_a_peer_only_if_the_port_mapper_needs_that() {
    for (node, host) in
        [("n@h1", "@h1"), ("n@h1=h1:1", "@localhost"), ("n@127.0.0.1", "@localhost")]
    {
        assert!(args(&["attach", node]).name.ends_with(host), "{node}");
    }
}
