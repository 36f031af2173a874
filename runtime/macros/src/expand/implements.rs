//! Generates the parts of an actor that follow from the option `implements`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Ident, Path, parse_quote};

use super::{context, durable, message_ident, variant};
use crate::parse::Actor;

/// An interface in `implements`.
pub(super) struct Listed<'a> {
    pub(super) path: &'a Path,
    /// The variant of the actor's message that holds a message of the interface.
    pub(super) variant: Ident,
    /// The path to the items of `Actor` for the interface's proxy.
    pub(super) proxy: TokenStream,
    /// The path to the items of `Handles` for the actor.
    pub(super) handles: TokenStream,
    /// The index that the interface's first method has in the actor.
    pub(super) first: TokenStream,
}

pub(super) fn listed(actor: &Actor) -> Vec<Listed<'_>> {
    let (rt, own_len) = (&actor.options.runtime, actor.methods.len());
    let mut first = quote!(#own_len);
    let mut all: Vec<Listed<'_>> = Vec::new();
    for path in &actor.options.implements {
        let Some(last) = path.segments.last() else { continue };
        let mut name = format_ident!("{}", last.ident, span = proc_macro2::Span::call_site());
        while all.iter().any(|earlier| earlier.variant == name)
            || actor.methods.iter().any(|method| variant(&method.function) == name)
        {
            name = format_ident!("{name}Interface");
        }

        let proxy = quote!(<<dyn #path as #rt::Referent>::Actor as #rt::Actor>);
        let handles = quote!(<Self as #rt::generated::interfaces::Handles<dyn #path>>);
        let next = quote!(#first + #proxy::METHOD_NAMES.len());
        all.push(Listed { path, variant: name, proxy, handles, first });
        first = next;
    }
    all
}

/// Generates a match arm for each interface, which binds its message to `__starlings_inner`. `mode` is a `ref`, or empty.
pub(super) fn arms(
    actor: &Actor,
    mode: &TokenStream,
    body: impl Fn(&Listed<'_>) -> TokenStream,
) -> TokenStream {
    let message = message_ident(actor);
    let arm = |listed: &Listed<'_>| {
        let (variant, body) = (&listed.variant, body(listed));
        quote!(#message::#variant(#mode __starlings_inner) => #body,)
    };
    listed(actor).iter().map(arm).collect()
}

/// Generates the arms that pass the message of an interface to the same function of its proxy.
pub(super) fn delegating(actor: &Actor, call: &TokenStream) -> TokenStream {
    arms(actor, &quote!(), |Listed { proxy, .. }| quote!(#proxy::#call))
}

/// Generates `INTERFACES`.
pub(super) fn constant(actor: &Actor) -> Option<TokenStream> {
    actor.options.implements.first()?;
    let rt = &actor.options.runtime;
    let entries = listed(actor).into_iter().map(|Listed { path, first, .. }| {
        quote!(#rt::generated::interfaces::Implementation::of::<Self, dyn #path>(#first))
    });
    let checks = if has_generic_interface(actor) { name_checks(actor) } else { quote!() };
    Some(quote! {
        const INTERFACES: &'static [#rt::generated::interfaces::Implementation] = { #checks &[#(#entries),*] };
    })
}

/// Generates the impls of `Implements`.
pub(super) fn impls(actor: &Actor) -> Option<TokenStream> {
    actor.options.implements.first()?;
    let (rt, ty, message) = (&actor.options.runtime, &actor.ty, message_ident(actor));
    let (generics, _, bounds) = actor.block.generics.split_for_impl();
    let impls = listed(actor).into_iter().map(|Listed { path, variant, proxy, .. }| {
        let inner = quote! {
            match __starlings_message {
                #message::#variant(__starlings_inner) => ::core::option::Option::Some(__starlings_inner),
                _ => ::core::option::Option::None,
            }
        };
        quote! {
            #[automatically_derived]
            #[allow(unreachable_patterns, reason = "an actor may have no other messages")]
            impl #generics #rt::Implements<dyn #path + '_> for #ty #bounds {
                #[inline]
                fn wrap(__starlings_message: #proxy::Message) -> Self::Message {
                    #message::#variant(__starlings_message)
                }

                #[inline]
                fn into_wrapped(__starlings_message: Self::Message) -> ::core::option::Option<#proxy::Message> {
                    #inner
                }

                #[inline]
                fn as_wrapped(__starlings_message: &Self::Message) -> ::core::option::Option<&#proxy::Message> {
                    #inner
                }
            }
        }
    });

    // Unlike `INTERFACES`, a free constant is evaluated by `cargo check` too.
    let checks = if has_generic_interface(actor) { quote!() } else { name_checks(actor) };
    let answers = answers(actor);
    Some(quote! {
        #(#impls)*
        #answers
        const _: () = { #checks };
    })
}

/// Generates the arms of `handle`.
pub(super) fn handle_arms(actor: &Actor) -> TokenStream {
    let cx = context();
    let earlier_calls =
        if actor.options.is_durable { durable::earlier_calls(actor) } else { quote!() };
    arms(
        actor,
        &quote!(),
        |Listed { path, .. }| quote!({ #earlier_calls <Self as #path>::__starlings_handle(self, __starlings_inner, #cx).await }),
    )
}

/// Generates the impl of `Answers`. For a durable actor, it also checks that each handler can be a transaction.
fn answers(actor: &Actor) -> TokenStream {
    let (rt, ty, cx) = (&actor.options.runtime, &actor.ty, context());
    let (generics, _, bounds) = actor.block.generics.split_for_impl();
    if !actor.options.is_durable {
        return quote!(#[automatically_derived] impl #generics #rt::generated::interfaces::Answers for #ty #bounds {});
    }

    let help = "the handlers of a durable actor must not be async, take a Reply, stream or have a guard, because each is one \
                transaction: change those in its impl of this trait";
    let checks = actor.options.implements.iter().map(|path| {
        let are_plain = quote!(<#ty as #rt::generated::interfaces::Handles<dyn #path>>::ARE_PLAIN);
        quote_spanned!(path.span()=> ::core::assert!(#are_plain, #help);)
    });
    let (durable, reply) = (actor.options.durable(), durable::reply());
    quote! {
        const _: () = { #(#checks)* };

        #[automatically_derived]
        impl #rt::generated::interfaces::Answers for #ty {
            fn answer<__StarlingsReply>(
                &mut self,
                #cx: &mut #rt::Cx<Self>,
                __starlings_handler: impl ::core::ops::FnOnce(&mut Self, &mut #rt::Cx<Self>) -> __StarlingsReply,
                __starlings_may_change: bool,
                __starlings_is_error: impl ::core::ops::FnOnce(&__StarlingsReply) -> bool,
                __starlings_reply: #rt::Reply<__StarlingsReply>,
            ) {
                let __starlings_turn = #rt::generated::HoldingEffects::begin();
                let __starlings_value = __starlings_handler(self, #cx);
                #durable::generated::decline_if(#cx, __starlings_is_error(&__starlings_value));
                let __starlings_receipt = #durable::generated::Receipt::Call;
                let __starlings_value =
                    #durable::generated::end_turn(__starlings_turn, self, #cx, __starlings_may_change, __starlings_receipt)
                        .map(|()| __starlings_value);
                #rt::generated::before_answer(#cx);
                #reply
            }
        }
    }
}

fn has_generic_interface(actor: &Actor) -> bool {
    actor.options.implements.iter().any(|path| actor.is_generic(&parse_quote!(#path)))
}

/// Generates the assertions that the actor and its interfaces have different wire names.
fn name_checks(actor: &Actor) -> TokenStream {
    let rt = &actor.options.runtime;
    let own = actor.options.name.iter().map(|name| (actor.ident.clone(), quote!(#name)));
    let mut earlier: Vec<_> = own.collect();
    let mut checks = TokenStream::new();
    for path in &actor.options.implements {
        let Some(ident) = path.segments.last().map(|last| &last.ident) else { continue };
        let name = quote!(<dyn #path as #rt::generated::interfaces::Named>::NAME);
        for (other, other_name) in &earlier {
            let help =
                format!("`{other}` and `{ident}` must have different names in #[actor(name = ..)]");
            let collide = quote!(#rt::generated::interfaces::names_collide(#name, #other_name));
            checks.extend(quote_spanned!(path.span()=> ::core::assert!(!#collide, #help);));
        }
        earlier.push((ident.clone(), name));
    }
    checks
}
