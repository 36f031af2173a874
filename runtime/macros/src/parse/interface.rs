//! Reads a trait with `#[actor]`, and an impl of such a trait.

use proc_macro2::{TokenStream, TokenTree};
use quote::format_ident;
use syn::spanned::Spanned;
use syn::{
    Error, Ident, ImplItem, ImplItemFn, ItemImpl, ItemTrait, Path, Result, TraitItem, TraitItemFn,
    Type, parse_quote,
};

use super::mark::{Mark, take_mark};
use super::{
    Actor, Function, Options, concrete, function, mistakes, needs_self, strip_items_reference,
    take_items, take_local,
};

/// A trait that actors implement.
pub(crate) struct Interface {
    pub(crate) item: ItemTrait,
    /// The actor type that has the trait's messages, and is never spawned. Its `ident` is that of the trait.
    pub(crate) proxy: Actor,
}

/// The impl of an interface for an actor.
pub(crate) struct Implementation {
    pub(crate) options: Options,
    pub(crate) interface: Path,
    /// The handlers as inherent methods, without the attributes of this macro.
    pub(crate) block: ItemImpl,
    pub(crate) handlers: Vec<Handler>,
}

pub(crate) struct Handler {
    pub(crate) function: Function,
    pub(crate) guard: Option<Ident>,
}

/// Tells a trait from an impl block without parsing either.
pub(crate) fn is_trait(item: &TokenStream) -> bool {
    item.clone().into_iter().any(|token| matches!(token, TokenTree::Ident(word) if word == "trait"))
}

pub(crate) fn proxy_ident(interface: &Ident) -> Ident {
    format_ident!("__Starlings{}Proxy", interface)
}

pub(crate) fn interface(options: Options, item: ItemTrait) -> Result<Interface> {
    let help = "the options of #[actor] on a trait must be among name, evolve and crate: put the others on each actor";
    options.allow_only(&["name", "evolve"], help)?;

    let methods = item.items.iter().map(declaration).collect::<Result<Vec<_>>>()?;
    let (ident, name) = (&item.ident, proxy_ident(&item.ident));
    let (generics, arguments, bounds) = item.generics.split_for_impl();
    let block = parse_quote! {
        impl #generics #name #arguments #bounds {
            fn init() -> Self {}
            #(#methods)*
        }
    };
    let proxy = super::actor(Options { spawnable: false, ..options }, block)?;
    let proxy =
        Actor { ident: ident.clone(), proxy_for: Some(parse_quote!(#ident #arguments)), ..proxy };
    Ok(Interface { item, proxy })
}

/// Converts a method of the trait to one of its proxy.
fn declaration(item: &TraitItem) -> Result<ImplItemFn> {
    let help = "an interface must have only #[cast] and #[call] methods, without bodies";
    let TraitItem::Fn(TraitItemFn { attrs, sig, default: None, .. }) = item else {
        return Err(Error::new_spanned(item, help));
    };

    let method: ImplItemFn = parse_quote!(#(#attrs)* #sig {});
    let Some((Mark::Cast | Mark::Call, options)) = take_mark(&mut method.clone())? else {
        return Err(Error::new(sig.ident.span(), help));
    };
    if let Some(guard) = options.guard {
        let help = "a guard reads an actor's state, so it must be placed on the method in that actor's impl of this trait";
        return Err(Error::new(guard.span(), help));
    }
    Ok(method)
}

pub(crate) fn implementation(
    options: Options,
    interface: Path,
    mut block: ItemImpl,
) -> Result<Implementation> {
    let help = "this option must be placed on the trait, or on the impl block that has init";
    options.allow_only(&[], help)?;

    let ty = &block.self_ty;
    let handlers = block.items.iter_mut().map(|item| handler(item, ty));
    let handlers = handlers.collect::<Result<Vec<_>>>()?;

    let parameters = block.generics.type_params().map(|param| &param.ident);
    let mut sent: Vec<TokenStream> = parameters.map(|ident| parse_quote!(#ident)).collect();
    if !sent.is_empty() {
        sent.push(parse_quote!(Self));
    }
    for ty in sent {
        let bound = parse_quote!(#ty: ::core::marker::Send + 'static);
        block.generics.make_where_clause().predicates.push(bound);
    }
    Ok(Implementation { options, interface, block, handlers })
}

fn handler(item: &mut ImplItem, ty: &Type) -> Result<Handler> {
    let ImplItem::Fn(written) = item else {
        return Err(Error::new(item.span(), "the impl of an interface must have only its methods"));
    };
    let at = written.sig.ident.span();
    if take_local(&mut written.attrs).is_some() {
        return Err(Error::new(at, "#[local] must be placed on the method in the trait"));
    }
    let guard = match take_mark(written)? {
        Some((Mark::Info, _)) => {
            return Err(Error::new(
                at,
                "an #[info] method must be in the impl block that has init",
            ));
        }
        Some((Mark::Cast | Mark::Call, options)) => options.guard,
        None => None,
    };
    written.vis = parse_quote!(pub(crate));
    mistakes::check_context(&concrete(written, ty)?, ty)?;

    let mut item = written.clone();
    let is_borrowed = strip_items_reference(&mut item);
    let mut function = function(&item)?;
    take_items(&mut function, is_borrowed);
    needs_self(&function, "a method of an interface")?;
    Ok(Handler { function, guard })
}
