//! `#[hosted]`: writes an ordinary `#[actor]` with one method for each variant of a ractor actor's message type.

mod parse;

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Ident, Result, Type};

use crate::expand::variant_of;
use parse::{Field, Host, Role, Variant, is_named_reply};

pub(crate) fn hosted(options: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let host = parse::host(options, item)?;
    let Host { item, actor, ident, written_options, .. } = &host;
    let (rt, vis, message) = (&host.options.runtime, &item.vis, &item.ident);

    let doc = format!("The host of the ractor actor whose messages are [`{message}`].");
    let checks = checks(&host);
    let methods = host.variants.iter().map(|variant| method(&host, variant));
    let arms = host.variants.iter().map(|variant| relay_arm(&host, variant));

    Ok(quote! {
        #item
        #checks

        #[doc = #doc]
        #[derive(::core::fmt::Debug)]
        #vis struct #ident(#rt::interop::Guest<#message>);

        #[#rt::actor(#written_options)]
        #[allow(clippy::too_many_arguments, reason = "one for each field of a variant")]
        impl #ident {
            async fn init(
                arguments: #rt::generated::interop::Arguments<#actor>,
                __starlings_cx: &mut #rt::Cx<Self>,
            ) -> #rt::Result<Self> {
                #rt::interop::Guest::start(::core::option::Option::None, #actor {}, arguments, __starlings_cx).await.map(Self)
            }

            #(#methods)*

            async fn terminate(&mut self, reason: &#rt::ExitReason) {
                self.0.stop(reason).await;
            }
        }

        #[automatically_derived]
        impl #rt::interop::Protocol for #message {
            type Host = #ident;

            fn relay(
                self,
                __starlings_relay: &#rt::interop::Relay<Self>,
            ) -> ::core::result::Result<(), #rt::CastError> {
                match self { #(#arms)* }
            }
        }
    })
}

/// Generates the checks of the actor and of the fields. They precede the host, so that their errors come first.
fn checks(host: &Host) -> TokenStream {
    let (rt, actor) = (&host.options.runtime, &host.actor);
    let is_named = host.options.name.is_some();

    let size = quote_spanned!(actor.span()=> [(); ::core::mem::size_of::<#actor>()]);
    let mut checks = bound_check(&quote_spanned!(actor.span()=> #size: generated::NoFields));
    if is_named && host.options.spawnable {
        let arguments = quote_spanned!(actor.span()=> generated::Arguments<#actor>);
        checks.extend(quote_spanned!(actor.span()=> generated::check_arguments::<#arguments>();));
    }

    for variant in &host.variants {
        let conditions = &variant.conditions;
        for field in &variant.fields {
            let check = field_checks(field, is_named && !variant.is_local);
            checks.extend(quote!(#(#conditions)* { #check }));
        }
    }

    quote! {
        #[allow(unused_imports, reason = "there may be no field to check")]
        const _: () = {
            use #rt::generated::interop::{self as generated, Plain as _};
            #checks
        };
    }
}

fn field_checks(Field { role, ty: written, .. }: &Field, is_sent: bool) -> TokenStream {
    let at = Span::call_site().located_at(written.span());
    match role {
        Role::Value(ty) if is_sent => quote_spanned! {at=>
            generated::check_no_alias(&generated::Written::<#ty>::ALIAS);
            generated::check_field::<#ty>();
        },
        Role::Port(answer) => {
            let mut checks = bound_check(&quote_spanned!(at=> #written: generated::Port));
            if is_sent {
                checks.extend(quote!(generated::check_field::<#answer>();));
            }
            checks
        }
        Role::Value(_) | Role::Address(_) => TokenStream::new(),
    }
}

/// Generates a check as a signature, because the compiler reports those before the bodies of the host's async methods.
fn bound_check(bound: &TokenStream) -> TokenStream {
    quote!(fn _check() where #bound {})
}

/// Generates the host's method for a variant.
fn method(host: &Host, variant: &Variant) -> TokenStream {
    let rt = &host.options.runtime;
    let Variant { method, attributes, conditions, .. } = variant;
    let message = constructor(variant);

    let mut parameters = Vec::new();
    let mut conversions = Vec::new();
    for Field { name, role, .. } in &variant.fields {
        match role {
            Role::Value(ty) if is_named_reply(ty) => {
                parameters.push(quote!(#name: #rt::generated::interop::Same<#ty>));
            }
            Role::Value(ty) => parameters.push(quote!(#name: #ty)),
            Role::Address(ty) => {
                let address = address_type(host, ty);
                parameters.push(quote!(#name: #address));
                conversions.push(quote! {
                    let #name = self.0.received::<#ty>(#name).await?;
                });
            }
            Role::Port(ty) => parameters.push(quote!(__starlings_reply: #rt::Reply<#ty>)),
        }
    }

    let (mark, body) = match variant.port() {
        Some(port) => {
            (quote!(#[call]), quote!(call(|#port| #message, __starlings_reply, __starlings_cx)))
        }
        None => (quote!(#[cast]), quote!(cast(#message))),
    };
    let local = if variant.is_local { quote!(#[local]) } else { quote!() };

    quote! {
        #(#conditions)* #(#attributes)* #mark #local
        async fn #method(&mut self, #(#parameters,)* __starlings_cx: &mut #rt::Cx<Self>) -> #rt::Result<()> {
            #(#conversions)*
            self.0.#body.await
        }
    }
}

/// Generates the match arm that converts a variant to a message of the host.
fn relay_arm(host: &Host, variant: &Variant) -> TokenStream {
    let Variant { method, conditions, .. } = variant;
    let pattern = constructor(variant);

    let mut arguments = Vec::new();
    let mut conversions = Vec::new();
    for Field { name, role, .. } in &variant.fields {
        match role {
            Role::Value(_) => arguments.push(name),
            Role::Address(_) => {
                arguments.push(name);
                conversions.push(quote!(let #name = __starlings_relay.address_of(&#name)?;));
            }
            Role::Port(_) => {}
        }
    }

    let send = if let Some(port) = variant.port() {
        quote!(call(#port, |__starlings_to| __starlings_to.#method(#(#arguments),*)))
    } else {
        let (message, name) = (format_ident!("{}Message", host.ident), variant_of(method));
        quote!(cast(#message::#name { #(#arguments),* }))
    };

    quote! {
        #(#conditions)*
        #pattern => {
            #(#conversions)*
            __starlings_relay.#send;
            ::core::result::Result::Ok(())
        }
    }
}

/// Generates a variant with its variables, as an expression or a pattern.
fn constructor(variant: &Variant) -> TokenStream {
    let path = &variant.path;
    let names: Vec<&Ident> = variant.fields.iter().map(|field| &field.name).collect();
    if variant.is_tuple {
        return quote!(#path(#(#names),*));
    }

    let fields = variant.fields.iter().map(|Field { member, name, .. }| match member {
        Some(member) if member != name => quote!(#member: #name),
        _ => quote!(#name),
    });
    quote!(#path { #(#fields),* })
}

/// Generates the type under which an `ActorRef<message>` travels.
fn address_type(host: &Host, message: &Type) -> TokenStream {
    let rt = &host.options.runtime;
    let at = Span::call_site().located_at(message.span());
    quote_spanned!(at=> #rt::Ref<<#message as #rt::interop::Protocol>::Host>)
}
