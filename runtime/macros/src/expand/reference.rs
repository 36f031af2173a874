//! Generates the methods that are called on a `Ref`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::Ident;

use super::{bound_fields, codec, message_ident, variant};
use crate::parse::{Actor, Kind, Method};

pub(super) fn methods_ident(actor: &Actor) -> Ident {
    format_ident!("__Starlings{}MethodsByRef", actor.ident)
}

/// Generates the impl of `Addressable` or `Referable`, and the type to which a `Ref` dereferences. That type's methods are
/// inherent, so callers need no import.
pub(super) fn methods(actor: &Actor) -> TokenStream {
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    let (generics, arguments, bounds) = actor.block.generics.split_for_impl();
    let name = methods_ident(actor);
    let doc =
        format!("The calls and casts that can be sent to [`{}`] through a `Ref`.", actor.ident);
    let methods = actor.methods.iter().map(|it| method(actor, it));
    let waiting = super::waiting::method_of_ref(actor);
    let pid = super::interface::pid_of_ref(actor);
    let (implemented, associated) = match actor.options.name {
        Some(_) => (quote!(Addressable), quote!(Methods)),
        None => (quote!(Referable), quote!(RefMethods)),
    };
    quote! {
        #[doc = #doc]
        #[allow(unreachable_pub, unnameable_types, private_bounds, dead_code, reason = "`pub` even if the actor is private")]
        pub struct #name #generics (#rt::generated::Target, ::core::marker::PhantomData<fn() -> #ty>) #bounds;

        #[allow(
            missing_docs, unreachable_pub, private_interfaces, private_bounds, dead_code, clippy::all,
            clippy::pedantic, clippy::nursery,
            reason = "mirrors the actor's own methods"
        )]
        impl #generics #name #arguments #bounds {
            #(#methods)*
            #waiting
            #pid
        }

        #[automatically_derived]
        impl #generics ::core::fmt::Debug for #name #arguments #bounds {
            #[inline]
            fn fmt(&self, __starlings_f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                ::core::fmt::Debug::fmt(&self.0, __starlings_f)
            }
        }

        #[automatically_derived]
        impl #generics ::core::convert::From<#rt::generated::Target> for #name #arguments #bounds {
            #[inline]
            fn from(__starlings_target: #rt::generated::Target) -> Self {
                Self(__starlings_target, ::core::marker::PhantomData)
            }
        }

        #[automatically_derived]
        impl #generics ::core::convert::AsRef<#rt::generated::Target> for #name #arguments #bounds {
            #[inline]
            fn as_ref(&self) -> &#rt::generated::Target {
                &self.0
            }
        }

        #[automatically_derived]
        impl #generics #rt::#implemented for #ty #bounds {
            type #associated = #name #arguments;
        }
    }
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
            let decode = codec::reply_decoder(actor, method, reply);
            let make = quote!(|__starlings_reply| #message::#variant { #(#args,)* reply: __starlings_reply });
            let build = match function.item() {
                Some(item) => quote!(stream::<#ty, #item>),
                None => quote!(call::<#ty, #reply>),
            };
            (quote!(#rt::RefCall<#ty, #reply>), quote!(self.0.#build(#decode, #make)))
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
