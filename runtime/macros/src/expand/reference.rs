//! Generates the methods that are called on a `Ref`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};

use super::{bound_fields, message_ident, variant, wire_call};
use crate::parse::{Actor, Kind, Method};

/// Generates the impl of `Addressable`, and the type to which a `Ref` dereferences. That type's methods are inherent,
/// so callers need no import.
pub(super) fn methods(actor: &Actor) -> Option<TokenStream> {
    actor.options.name.as_ref()?;
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    let name = format_ident!("__Starlings{}MethodsByRef", actor.ident);
    let doc =
        format!("The calls and casts that can be sent to [`{}`] through a `Ref`.", actor.ident);
    let methods = actor.methods.iter().map(|it| method(actor, it));
    let waiting = super::waiting::method_of_ref(actor);
    Some(quote! {
        #[doc = #doc]
        #[derive(::core::fmt::Debug)]
        #[allow(unreachable_pub, unnameable_types, dead_code, reason = "`pub` even if the actor is private")]
        pub struct #name(#rt::Target);

        #[allow(
            missing_docs, unreachable_pub, private_interfaces, dead_code, clippy::all,
            clippy::pedantic, clippy::nursery,
            reason = "mirrors the actor's own methods"
        )]
        impl #name {
            #(#methods)*
            #waiting
        }

        #[automatically_derived]
        impl ::core::convert::From<#rt::Target> for #name {
            #[inline]
            fn from(__starlings_target: #rt::Target) -> Self {
                Self(__starlings_target)
            }
        }

        #[automatically_derived]
        impl ::core::convert::AsRef<#rt::Target> for #name {
            #[inline]
            fn as_ref(&self) -> &#rt::Target {
                &self.0
            }
        }

        #[automatically_derived]
        impl #rt::Addressable for #ty {
            type Methods = #name;
        }
    })
}

/// Generates one method. It is `#[inline]`, so that no machine code is emitted for a method that the program does not
/// use.
fn method(actor: &Actor, method: &Method) -> TokenStream {
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    let message = message_ident(actor);
    let function = &method.function;
    let name = &function.ident;
    let docs = &function.docs;
    let variant = variant(function);
    let parameters = function.arguments().map(|(arg, ty)| quote!(#arg: #ty));
    let args = bound_fields(function, None);
    let (output, body) = match &method.kind {
        Kind::Cast => (
            quote!(::core::result::Result<(), #rt::CastError>),
            quote!(self.0.cast::<#ty>(#message::#variant { #(#args),* })),
        ),
        Kind::Call(reply) => {
            let decode = wire_call(rt, reply, &quote!(decode_reply));
            let make = quote!(|__starlings_reply| #message::#variant { #(#args,)* reply: __starlings_reply });
            (
                quote!(#rt::RefCall<#ty, #reply>),
                quote!(self.0.call::<#ty, #reply>(::core::option::Option::Some(#decode), #make)),
            )
        }
    };
    quote! {
        #(#docs)*
        #[inline]
        pub fn #name(&self #(, #parameters)*) -> #output {
            #body
        }
    }
}
