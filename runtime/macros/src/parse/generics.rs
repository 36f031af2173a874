//! The generic parameters of an actor: the bounds that it needs, and where a named actor may use them.

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens as _;
use syn::spanned::Spanned;
use syn::{
    Error, GenericArgument, GenericParam, Generics, PathArguments, Result, Type, WherePredicate,
    parse_quote, parse2,
};

use super::concrete::{replace, with_self};
use super::{Actor, Kind, Method, last_segment};

/// Adds the bounds that any actor needs to the block, so that they need not be written. Also replaces `Self` in its bounds.
pub(super) fn add_bounds(actor: &mut Actor, must_be_sync: bool) -> Result<()> {
    let (ty, generics) = (&actor.ty, &actor.block.generics);
    if generics.params.is_empty() {
        return Ok(());
    }
    if let Some(lifetime) = generics.lifetimes().next() {
        let help = "an actor must own its state, so it must not have lifetime parameters: use String for &str, and T or Arc<T> for &T";
        return Err(Error::new(lifetime.span(), help));
    }
    let parameters = generics.type_params().map(|param| param.ident.to_token_stream());
    let events =
        actor.infos.iter().chain([&actor.init]).flat_map(|it| it.arguments().map(|it| it.1));
    let used = actor.methods.iter().flat_map(Method::sent_types).chain(events);
    let used = used
        .flat_map(parts_beside_addresses)
        .filter(|ty| actor.is_generic(ty))
        .map(Type::to_token_stream);
    let sent = parameters.chain(used).chain([ty.to_token_stream()]);
    let mut bounds: Vec<WherePredicate> =
        sent.map(|ty| parse_quote!(#ty: ::core::marker::Send + 'static)).collect();
    bounds.extend(must_be_sync.then(|| parse_quote!(#ty: ::core::marker::Sync)));
    let resources = actor.init.resources().map(|it| &it.ty).filter(|ty| actor.is_generic(ty));
    bounds.extend(
        resources
            .map(|ty| parse_quote!(#ty: ::core::clone::Clone + ::core::marker::Send + 'static)),
    );
    let concrete = |tokens| replace(tokens, &ty.to_token_stream());
    let mut complete: Generics = parse2(concrete(generics.to_token_stream()))?;
    complete.where_clause = parse2(concrete(generics.where_clause.to_token_stream()))?;
    complete.make_where_clause().predicates.extend(bounds);
    actor.block.generics = complete;
    Ok(())
}

/// Splits a type into the parts that have no address. A `Pid<Self>` is `Send` if `Self` is an actor, so it cannot be a bound of
/// that actor.
fn parts_beside_addresses(ty: &Type) -> Vec<&Type> {
    if !has_ident(ty.to_token_stream(), &is_address, false) {
        return vec![ty];
    }
    let arguments =
        last_segment(ty).filter(|it| !is_address(&it.ident.to_string())).map(|it| &it.arguments);
    match (ty, arguments) {
        (Type::Tuple(tuple), _) => tuple.elems.iter().flat_map(parts_beside_addresses).collect(),
        (_, Some(PathArguments::AngleBracketed(list))) => {
            let parts = list.args.iter().map(|argument| match argument {
                GenericArgument::Type(ty) => parts_beside_addresses(ty),
                _ => Vec::new(),
            });
            parts.flatten().collect()
        }
        _ => Vec::new(),
    }
}

/// Refuses a generic type in anything that a named actor sends. All instantiations are one type to other nodes.
pub(super) fn check_sent_types(actor: &Actor) -> Result<()> {
    let arguments = actor.init.arguments().map(|it| it.1).filter(|_| actor.options.spawnable);
    let mut sent = actor.remote_methods().flat_map(Method::sent_types).chain(arguments);
    let is_parameter = |name: &str| actor.has_parameter(name);
    let Some(ty) = sent.find(|ty| has_ident(ty.to_token_stream(), &is_parameter, true)) else {
        return Ok(());
    };
    let help = "other nodes know an actor with a `name` as one type, so what they send and receive must not depend on \
                its generic parameters: mark this method, or this parameter of `init`, with #[local]";
    Err(Error::new(ty.span(), help))
}

/// Whether a type of this name is an address, which has the same form for every actor type.
fn is_address(name: &str) -> bool {
    name == "Pid" || name == "Ref"
}

/// Whether the tokens have a wanted identifier. With `skips_addresses`, the arguments of an address do not count.
fn has_ident(tokens: TokenStream, is_wanted: &dyn Fn(&str) -> bool, skips_addresses: bool) -> bool {
    let mut skipped_depth: Option<usize> = None;
    tokens.into_iter().any(|token| {
        match (&token, &mut skipped_depth) {
            (TokenTree::Punct(it), Some(depth)) if it.as_char() == '<' => *depth += 1,
            (TokenTree::Punct(it), Some(depth)) if it.as_char() == '>' && *depth > 1 => *depth -= 1,
            (TokenTree::Punct(it), Some(depth)) if it.as_char() == '>' || *depth == 0 => {
                skipped_depth = None;
            }
            (TokenTree::Ident(it), None) if skips_addresses && is_address(&it.to_string()) => {
                skipped_depth = Some(0);
            }
            (TokenTree::Ident(it), None) => return is_wanted(&it.to_string()),
            (TokenTree::Group(it), None) => {
                return has_ident(it.stream(), is_wanted, skips_addresses);
            }
            _ => {}
        }
        false
    })
}

impl Actor {
    /// Whether a type depends on the actor's generic parameters.
    pub(crate) fn is_generic(&self, ty: &Type) -> bool {
        has_ident(ty.to_token_stream(), &|name| self.has_parameter(name), false)
    }

    /// The generics for the user's own block. They say `Self` for the actor type, because lints such as `use_self` apply there.
    pub(crate) fn own_generics(&self) -> Generics {
        let ty: Vec<_> = self.ty.to_token_stream().into_iter().map(|it| it.to_string()).collect();
        let generics = &self.block.generics;
        let own = parse2(with_self(generics.to_token_stream(), &ty));
        let bounds = parse2(with_self(generics.where_clause.to_token_stream(), &ty));
        match (own, bounds) {
            (Ok(own), Ok(where_clause)) => Generics { where_clause, ..own },
            _ => generics.clone(),
        }
    }

    fn has_parameter(&self, name: &str) -> bool {
        self.block.generics.params.iter().any(|param| match param {
            GenericParam::Type(param) => param.ident == name,
            GenericParam::Const(param) => param.ident == name,
            GenericParam::Lifetime(_) => false,
        })
    }
}

impl Method {
    /// The types of the arguments, and that of the reply or of the items.
    fn sent_types(&self) -> impl Iterator<Item = &Type> {
        let reply = match &self.kind {
            Kind::Cast => None,
            Kind::Call(reply) => Some(self.function.item().unwrap_or(reply)),
        };
        self.function.arguments().map(|(_, ty)| ty).chain(reply)
    }
}
