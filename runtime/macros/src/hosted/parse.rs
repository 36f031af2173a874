//! Reads the options of `#[hosted]`, and the message type on which it stands.

use proc_macro2::{Group, Span, TokenStream, TokenTree};
use quote::{ToTokens as _, format_ident, quote};
use syn::ext::IdentExt as _;
use syn::parse::{ParseStream, Parser as _};
use syn::{Attribute, Data, DeriveInput, Error, Fields, Ident, Path, Result, Token, Type, parse2};

use crate::hidden::hidden_by;
use crate::parse::{Options, last_segment, take_local, type_argument, without_underscores};

const USAGE: &str = "name the ractor actor first, which must be a struct without fields: #[hosted(Till, name = \"shop.till\")]";

const PORT: &str = "RpcReplyPort";

pub(super) struct Host {
    /// The message type, without the attributes of this macro.
    pub(super) item: DeriveInput,
    /// The ractor actor, a struct without fields.
    pub(super) actor: Path,
    pub(super) ident: Ident,
    pub(super) options: Options,
    /// The options that are passed on to `#[actor]`.
    pub(super) written_options: TokenStream,
    pub(super) variants: Vec<Variant>,
}

/// A variant of an enum, or the whole of a struct.
pub(super) struct Variant {
    pub(super) path: TokenStream,
    pub(super) method: Ident,
    pub(super) fields: Vec<Field>,
    pub(super) is_tuple: bool,
    pub(super) is_local: bool,
    /// Its `#[cfg]` attributes.
    pub(super) conditions: Vec<Attribute>,
    /// Its documentation, which the method gets.
    pub(super) attributes: Vec<Attribute>,
}

pub(super) struct Field {
    /// The name as written, unless the variant is a tuple.
    pub(super) member: Option<Ident>,
    /// The name of the method's argument, which the schema uses too.
    pub(super) name: Ident,
    pub(super) ty: Type,
    pub(super) role: Role,
}

pub(super) enum Role {
    Value(Type),
    /// An `ActorRef` that travels, with its message type.
    Address(Type),
    /// The `RpcReplyPort`, with the type of its answer.
    Port(Type),
}

pub(super) fn host(written: TokenStream, item: TokenStream) -> Result<Host> {
    let (actor, written_options) = split_options.parse2(written)?;
    let options: Options = parse2(written_options.clone())?;
    let allowed = ["name", "evolve", "capacity", "overflow", "spawnable"];
    let help = "remove this option, or write the host yourself with `interop::Guest`: the options of #[hosted] are \
                name, evolve, capacity, overflow, spawnable and crate";
    options.allow_only(&allowed, help)?;

    let misplaced = "put #[hosted] on the enum or struct that is the ractor actor's `Msg`";
    let mut item: DeriveInput =
        parse2(item).map_err(|error| Error::new(error.span(), misplaced))?;
    if !item.generics.params.is_empty() {
        let help = "use concrete types, or write the host yourself with `interop::Guest`: #[hosted] cannot be placed on a \
                    generic type";
        return Err(Error::new_spanned(&item.generics, help));
    }

    let message = item.ident.clone();
    let reader = Reader { message: &message, is_named: options.name.is_some() };
    let mut variants = Vec::new();
    match &mut item.data {
        Data::Enum(data) => {
            for syn::Variant { attrs, ident, fields, .. } in &mut data.variants {
                variants.push(reader.variant(quote!(#message::#ident), ident, attrs, fields)?);
            }
        }
        Data::Struct(data) => {
            let path = message.to_token_stream();
            variants.push(reader.variant(path, &message, &mut item.attrs, &data.fields)?);
        }
        Data::Union(_) => return Err(Error::new(message.span(), misplaced)),
    }

    let Some(last) = actor.segments.last() else { return Err(Error::new_spanned(actor, USAGE)) };
    let ident = format_ident!("Hosted{}", last.ident);
    Ok(Host { item, actor, ident, options, written_options, variants })
}

impl Variant {
    /// Returns the variable of the port, if the variant is a call.
    pub(super) fn port(&self) -> Option<&Ident> {
        let port = self.fields.iter().find(|field| matches!(field.role, Role::Port(_)))?;
        Some(&port.name)
    }
}

/// Splits the options into the ractor actor and the rest.
fn split_options(input: ParseStream<'_>) -> Result<(Path, TokenStream)> {
    let usage = |error: Error| Error::new(error.span(), USAGE);
    let actor: Path = input.parse().map_err(usage)?;
    if actor.segments.iter().any(|segment| !segment.arguments.is_none()) {
        let help = "write the host yourself with `interop::Guest`: #[hosted] cannot create a generic actor";
        return Err(Error::new_spanned(actor, help));
    }
    if !input.is_empty() {
        input.parse::<Token![,]>().map_err(usage)?;
    }
    Ok((actor, input.parse()?))
}

/// What reading a variant needs to know of the whole type.
struct Reader<'a> {
    message: &'a Ident,
    /// Whether other nodes can send to the host.
    is_named: bool,
}

impl Reader<'_> {
    fn variant(
        &self,
        path: TokenStream,
        ident: &Ident,
        attrs: &mut Vec<Attribute>,
        written: &Fields,
    ) -> Result<Variant> {
        let is_local = take_local(attrs).is_some();
        let named = |name: &'static str| move |attr: &&Attribute| attr.path().is_ident(name);
        let conditions = attrs.iter().filter(named("cfg")).cloned().collect();
        let attributes = attrs.iter().filter(named("doc")).cloned().collect();

        // `Reply<T>` is a common alias of the port. Beside a port, it is a type of the program.
        let has_port = written.iter().any(|field| type_argument(&field.ty, PORT).is_some());
        let port_name = if has_port { PORT } else { "Reply" };
        let mut ports =
            written.iter().filter(|field| type_argument(&field.ty, port_name).is_some());
        let second_port = ports.nth(1);
        if let Some(port) = second_port
            && !is_local
        {
            let help = "answer through one port, with a tuple if necessary, or mark the variant #[local]: a call has only \
                        one `RpcReplyPort`";
            return Err(Error::new_spanned(&port.ty, help));
        }

        let is_sent = self.is_named && !is_local;
        let mut fields = Vec::new();
        for (index, field) in written.iter().enumerate() {
            let ty: Type = parse2(replace_self(field.ty.to_token_stream(), self.message))?;
            let role = match (type_argument(&ty, port_name), type_argument(&ty, "ActorRef")) {
                (Some(answer), _) if second_port.is_none() => Role::Port(answer.clone()),
                (_, Some(message)) if is_sent => Role::Address(message.clone()),
                _ => Role::Value(ty.clone()),
            };
            let name = argument_name(field.ident.as_ref(), index);
            fields.push(Field { member: field.ident.clone(), name, ty, role });
        }

        let is_tuple = matches!(written, Fields::Unnamed(_));
        let method = method_name(ident);
        Ok(Variant { path, method, fields, is_tuple, is_local, conditions, attributes })
    }
}

/// Whether `#[actor]` would take the type for its own `Reply`.
pub(super) fn is_named_reply(ty: &Type) -> bool {
    last_segment(ty).is_some_and(|segment| segment.ident == "Reply")
}

/// Returns the field's own name if `#[actor]` accepts it, and otherwise one with its position.
fn argument_name(member: Option<&Ident>, index: usize) -> Ident {
    let own = match member {
        Some(member) if member.to_string().starts_with('_') => without_underscores(member),
        _ => member.cloned(),
    };
    match own {
        Some(name) if name != "reply" => name,
        _ => format_ident!("field_{index}"),
    }
}

/// Converts a variant such as `GetURL` to a method such as `get_url`. A name that is taken gets the suffix `_message`.
fn method_name(variant: &Ident) -> Ident {
    let letters: Vec<char> = variant.unraw().to_string().chars().collect();
    let mut name = String::new();
    let mut previous = '_';
    for (index, letter) in letters.iter().enumerate() {
        let precedes_lower = letters.get(index + 1).is_some_and(|next| next.is_lowercase());
        let begins_word = letter.is_uppercase() && (!previous.is_uppercase() || precedes_lower);
        if begins_word && previous != '_' {
            name.push('_');
        }
        name.extend(letter.to_lowercase());
        previous = *letter;
    }

    let is_keyword = name == "gen" || syn::parse_str::<Ident>(&name).is_err();
    let is_taken = hidden_by(&name).is_some() || ["init", "terminate", "waiting"].contains(&&*name);
    if is_keyword || is_taken {
        name.push_str("_message");
    }
    Ident::new(&name, Span::call_site().located_at(variant.span()))
}

/// In the host's methods, `Self` would be the host.
fn replace_self(tokens: TokenStream, message: &Ident) -> TokenStream {
    let replace = |token| match token {
        TokenTree::Ident(ident) if ident == "Self" => TokenTree::Ident(message.clone()),
        TokenTree::Group(group) => {
            let mut copy = Group::new(group.delimiter(), replace_self(group.stream(), message));
            copy.set_span(group.span());
            TokenTree::Group(copy)
        }
        other => other,
    };
    tokens.into_iter().map(replace).collect()
}

#[cfg(test)]
mod tests {
    use super::{format_ident, host, method_name, quote};

    #[test]
    fn methods_are_named_after_their_variants() {
        for (variant, method) in [
            ("Add", "add"),
            ("GetURL", "get_url"),
            ("HTTPRequest", "http_request"),
            ("Step2Done", "step2_done"),
            ("Move", "move_message"),
            ("Init", "init_message"),
            ("Call", "call_message"),
        ] {
            assert_eq!(method_name(&format_ident!("{variant}")), method);
        }
    }

    #[test]
    fn errors_lead_with_the_remedy() {
        let plain = quote!(
            enum Msg {
                Add(u64),
            }
        );
        for (options, item, remedy) in [
            (
                quote!(Till),
                quote!(
                    enum Msg<T> {
                        Add(T),
                    }
                ),
                "use concrete types",
            ),
            (
                quote!(Till),
                quote!(
                    enum Msg {
                        Get(RpcReplyPort<u8>, RpcReplyPort<u8>),
                    }
                ),
                "answer through one port",
            ),
            (quote!(Till), quote!(impl Till {}), "put #[hosted] on the enum"),
            (quote!(Till<u8>, name = "till"), plain.clone(), "write the host yourself"),
            (quote!(name = "till"), plain.clone(), "name the ractor actor first"),
            (quote!(Till, durable = Strict), plain, "remove this option"),
        ] {
            let error = host(options, item).err().unwrap().to_string();
            assert!(error.starts_with(remedy), "{error}");
        }
    }
}
