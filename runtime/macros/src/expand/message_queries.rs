//! Generates the items of `Actor` through which the runtime inspects or refuses a message without handling it.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt as _;

use super::implements::{self, Listed, delegating};
use super::message::{calls, message_ident, unused_arm, variant};
use crate::parse::{Actor, Method};

/// Generates `METHOD_NAMES` and `method_index`.
pub(super) fn method_names(actor: &Actor) -> TokenStream {
    let message = message_ident(actor);
    let names = actor.methods.iter().map(|Method { function, .. }| {
        if function.is_durable_entry() {
            "(delivery)".to_owned()
        } else {
            function.ident.unraw().to_string()
        }
    });

    let variants = actor.methods.iter().map(|method| variant(&method.function));
    let wrapped = implements::arms(
        actor,
        &quote!(ref),
        |Listed { first, proxy, .. }| quote!(#first + #proxy::method_index(__starlings_inner)),
    );
    let indices = 0..actor.methods.len();
    let unused = unused_arm(actor);

    quote! {
        const METHOD_NAMES: &'static [&'static str] = &[#(#names),*];

        #[inline]
        fn method_index(__starlings_message: &Self::Message) -> usize {
            match *__starlings_message { #(#message::#variants { .. } => #indices,)* #wrapped #unused }
        }
    }
}

/// Generates `guarded` and `admits`, which say which messages have a guard, and whether that guard holds.
pub(super) fn guards(actor: &Actor) -> Option<TokenStream> {
    let message = message_ident(actor);
    let mut indices = Vec::new();
    let mut admits = Vec::new();
    for (index, method) in actor.methods.iter().enumerate() {
        let Some(guard) = &method.guard else { continue };
        let variant = variant(&method.function);
        indices.push(quote!(#message::#variant { .. } => ::core::option::Option::Some(#index),));
        admits.push(quote!(#index => Self::#guard(self),));
    }
    if indices.is_empty() && actor.options.implements.is_empty() {
        return None;
    }

    let wrapped = implements::arms(actor, &quote!(), |Listed { first, proxy, handles, .. }| {
        quote!({
            let __starlings_method = #proxy::method_index(__starlings_inner);
            #handles::GUARDED.contains(&__starlings_method).then_some(#first + __starlings_method)
        })
    });
    // The last interface comes first, because each arm tests only its lower bound.
    let wrapped_admits = implements::listed(actor).into_iter().rev().map(|Listed { first, handles, .. }| {
        quote!(_ if __starlings_method >= const { #first } => #handles::passes_guard(self, __starlings_method - (#first)),)
    });

    Some(quote! {
        fn guarded(__starlings_message: &Self::Message) -> ::core::option::Option<usize> {
            #[allow(unreachable_patterns, reason = "all methods may have guards")]
            match __starlings_message {
                #(#indices)*
                #wrapped
                _ => ::core::option::Option::None,
            }
        }

        fn admits(&self, __starlings_method: usize) -> bool {
            match __starlings_method {
                #(#admits)*
                #(#wrapped_admits)*
                _ => true,
            }
        }
    })
}

/// Generates the functions that recognize calls and abandoned calls, expose their reply handles, and refuse them.
pub(super) fn call_items(actor: &Actor) -> TokenStream {
    let message = message_ident(actor);
    let rt = &actor.options.runtime;
    let defers = defers(actor);

    let is_given_up = delegating(actor, &quote!(is_given_up(__starlings_inner)));
    let is_call = delegating(actor, &quote!(is_call(__starlings_inner)));
    let reply_of = delegating(actor, &quote!(reply_of(__starlings_inner)));
    let refuse = delegating(actor, &quote!(refuse(__starlings_inner, __starlings_error)));
    let calls: Vec<_> = calls(actor).map(variant).collect();

    quote! {
        #defers

        #[inline]
        fn is_given_up(__starlings_message: &Self::Message) -> bool {
            #[allow(unreachable_patterns, reason = "an actor may have calls only")]
            match __starlings_message {
                #(#message::#calls { reply: __starlings_reply, .. } => __starlings_reply.is_given_up(),)*
                #is_given_up
                _ => false,
            }
        }

        fn is_call(__starlings_message: &Self::Message) -> bool {
            #[allow(unreachable_patterns, reason = "an actor may have calls only")]
            match __starlings_message {
                #(#message::#calls { .. } => true,)*
                #is_call
                _ => false,
            }
        }

        #[inline]
        fn reply_of(__starlings_message: &mut Self::Message) -> ::core::option::Option<&mut dyn #rt::generated::AnyReply> {
            #[allow(unreachable_patterns, reason = "an actor may have calls only")]
            match __starlings_message {
                #(#message::#calls { reply: __starlings_reply, .. } => ::core::option::Option::Some(__starlings_reply),)*
                #reply_of
                _ => ::core::option::Option::None,
            }
        }

        fn refuse(__starlings_message: Self::Message, __starlings_error: #rt::CallError) {
            #[allow(unreachable_patterns, reason = "an actor may have calls only")]
            match __starlings_message {
                #(#message::#calls { reply: __starlings_reply, .. } => __starlings_reply.fail(__starlings_error),)*
                #refuse
                _ => {}
            }
        }
    }
}

/// The actor's own calls that may be deferred. Any call to a proxy may be, since each implementer decides that.
fn deferring_variants(actor: &Actor) -> Vec<syn::Ident> {
    let is_proxy = actor.proxy_for.is_some();
    calls(actor).filter(|call| call.defers_reply() || is_proxy).map(variant).collect()
}

/// Generates the value of `Flags::defers_replies`.
pub(super) fn defers_replies(actor: &Actor) -> TokenStream {
    let has_own = !deferring_variants(actor).is_empty();
    let handles = implements::listed(actor).into_iter().map(|listed| listed.handles);
    quote!(#has_own #(|| !#handles::DEFERRING.is_empty())*)
}

/// Generates `defers_reply`.
fn defers(actor: &Actor) -> Option<TokenStream> {
    let message = message_ident(actor);
    let own = deferring_variants(actor);
    if own.is_empty() && actor.options.implements.is_empty() {
        return None;
    }

    let wrapped = implements::arms(
        actor,
        &quote!(),
        |Listed { proxy, handles, .. }| quote!(#handles::DEFERRING.contains(&#proxy::method_index(__starlings_inner))),
    );

    Some(quote! {
        fn defers_reply(__starlings_message: &Self::Message) -> bool {
            #[allow(unreachable_patterns, reason = "an actor may have such calls only")]
            match __starlings_message {
                #(#message::#own { .. } => true,)*
                #wrapped
                _ => false,
            }
        }
    })
}
