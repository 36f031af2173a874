//! The options of `#[actor(…)]`.

use syn::parse::{Parse, ParseStream};
use syn::{Error, Ident, LitBool, LitInt, LitStr, Path, Result, Token, parse_quote};

/// The options, as written.
pub(crate) struct Options {
    pub(crate) name: Option<LitStr>,
    pub(crate) capacity: Option<LitInt>,
    pub(crate) runtime: Path,
    /// A variant of `Overflow`.
    pub(crate) overflow: Option<Ident>,
    /// Whether the actor runs on a thread of its own.
    pub(crate) thread: bool,
    /// Whether the actor runs on the service thread. This is for the node's own services.
    pub(crate) service_thread: bool,
    /// Whether the actor type is one of the library's own.
    pub(crate) built_in: bool,
    /// Whether other nodes can spawn the actor, so that its arguments must be serializable.
    pub(crate) spawnable: bool,
    /// Whether messages are sent with names, and may differ between builds.
    pub(crate) evolves: bool,
}

impl Parse for Options {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let runtime = parse_quote!(::starlings::runtime);
        let mut options = Self {
            name: None,
            capacity: None,
            runtime,
            overflow: None,
            thread: false,
            service_thread: false,
            built_in: false,
            spawnable: true,
            evolves: false,
        };
        while !input.is_empty() {
            let help = "the options of #[actor] are name = \"…\", evolve = true, capacity = N, \
                        overflow = Policy, thread = true, spawnable = false and crate = path";
            if input.peek(Token![crate]) {
                input.parse::<Token![crate]>()?;
                input.parse::<Token![=]>()?;
                options.runtime = input.call(Path::parse_mod_style)?;
            } else {
                let option: Ident = input.parse().map_err(|e| Error::new(e.span(), help))?;
                input.parse::<Token![=]>().map_err(|_| Error::new(option.span(), help))?;
                match option.to_string().as_str() {
                    "name" => options.name = Some(wire_name(input, "an actor")?),
                    "capacity" => options.capacity = Some(input.parse()?),
                    "overflow" => options.overflow = Some(input.parse()?),
                    "thread" => options.thread = input.parse::<LitBool>()?.value,
                    "service_thread" => options.service_thread = input.parse::<LitBool>()?.value,
                    "built_in" => options.built_in = input.parse::<LitBool>()?.value,
                    "spawnable" => options.spawnable = input.parse::<LitBool>()?.value,
                    "evolve" => options.evolves = input.parse::<LitBool>()?.value,
                    _ => return Err(Error::new(option.span(), help)),
                }
            }
            if !input.is_empty() {
                input.parse::<Token![,]>()?;
            }
        }
        Ok(options)
    }
}

/// Parses the value of the option `name`. `of` describes the named item in an error message.
pub(crate) fn wire_name(input: ParseStream<'_>, of: &str) -> Result<LitStr> {
    let name: LitStr = input.parse()?;
    let bytes = name.value().len();
    if (1..=255).contains(&bytes) {
        return Ok(name);
    }
    Err(Error::new(name.span(), format!("the `name` of {of} must have 1 to 255 bytes")))
}
