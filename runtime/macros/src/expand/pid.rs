//! Generates the methods of `Pid<A>`, each of which builds a message and sends it.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};

use super::{bound_fields, codec, message_ident, variant};
use crate::parse::{Actor, Kind, Method};

/// Generates the trait whose methods are called on the pid.
pub(super) fn methods(actor: &Actor) -> TokenStream {
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    let name = format_ident!("{}Methods", actor.ident);
    let doc =
        format!("The calls and casts that can be sent to [`{}`] through its pid.", actor.ident);

    let signatures: Vec<_> = actor.methods.iter().map(|method| signature(actor, method)).collect();
    let docs: Vec<_> = actor.methods.iter().map(|method| &method.function.docs).collect();
    let bodies = actor.methods.iter().map(|method| body(actor, method));
    let (generics, arguments, bounds) = actor.block.generics.split_for_impl();

    quote! {
        #[doc = #doc]
        #[allow(
            missing_docs, unreachable_pub, private_interfaces, private_bounds, unnameable_types, dead_code,
            clippy::too_many_arguments, clippy::needless_pass_by_value,
            reason = "mirrors the actor's own methods"
        )]
        pub trait #name #generics #bounds {
            #(#(#docs)* #signatures;)*
        }

        #[automatically_derived]
        #[allow(clippy::too_many_arguments, reason = "mirrors the actor's own methods")]
        impl #generics #name #arguments for #rt::Pid<#ty> #bounds {
            #(#signatures { #bodies })*
        }
    }
}

fn signature(actor: &Actor, method: &Method) -> TokenStream {
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    let name = &method.function.ident;
    let args = method.function.arguments().map(|(arg, ty)| quote!(#arg: #ty));
    let output = match &method.kind {
        Kind::Cast => quote!(::core::result::Result<(), #rt::CastError>),
        Kind::Call(reply) => quote!(#rt::Call<#ty, #reply>),
    };
    quote!(fn #name(&self #(, #args)*) -> #output)
}

fn body(actor: &Actor, method: &Method) -> TokenStream {
    let rt = &actor.options.runtime;
    let message = message_ident(actor);
    let variant = variant(&method.function);
    let args = bound_fields(&method.function, None);

    match &method.kind {
        Kind::Cast => quote!(self.cast(#message::#variant { #(#args),* })),
        Kind::Call(reply) => {
            let decode = codec::reply_decoder(actor, method, reply);
            let make = quote!(|__starlings_reply| #message::#variant { #(#args,)* reply: __starlings_reply });
            quote!(#rt::Call::new(self, #decode, #make))
        }
    }
}
