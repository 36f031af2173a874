//! Generates the code through which other nodes reach the actor.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Ident, Path, Type, parse_quote};

use super::{bound_fields, message_ident, variant};
use crate::function::hygienic_ident;
use crate::parse::{Actor, Argument, Function, Kind, Method};

/// Generates the impl of `Remote`, if the actor has a wire name.
pub(super) fn remote(actor: &Actor) -> TokenStream {
    let Some(wire_name) = &actor.options.name else {
        return quote!();
    };
    let ty = &actor.ty;
    let rt = &actor.options.runtime;
    let message = message_ident(actor);
    let entries = actor.methods.iter().map(|method| {
        let name = method.function.ident.to_string();
        let shapes = fixed(method).into_iter().map(|(_, ty)| wire_call(rt, ty, &quote!(shape())));
        // Adding `#[evolve]` changes the key, so the result is a different method on the wire.
        let evolves = if method.evolves.is_some() { " evolves" } else { "" };
        let key_name = match &method.kind {
            Kind::Cast => format!("cast {name}{evolves}"),
            Kind::Call(_) => format!("call {name}{evolves}"),
        };
        let reply = reply_shape(rt, method);
        quote! {
            #rt::Method {
                name: #name,
                key: #rt::method_key_of(#wire_name, #key_name, &[#(#shapes),*], &#reply),
            }
        }
    });
    let indices = indices(actor);
    let encodes = encodes(actor);
    let decodes = decodes(actor);
    let args = actor.options.spawnable.then(|| args(actor));
    let checks = checks(actor);
    let out = hygienic_ident("out");
    let payload = hygienic_ident("payload");
    let invoke = invoke(actor);
    quote! {
        #[automatically_derived]
        #[allow(unused_mut, unused_variables, clippy::match_same_arms, reason = "a method may have no arguments")]
        impl #rt::Remote for #ty {
            const NAME: &'static str = #wire_name;

            fn methods() -> &'static [#rt::Method] {
                // A pure function of the types, computed once.
                static __STARLINGS_METHODS: ::std::sync::OnceLock<::std::vec::Vec<#rt::Method>> =
                    ::std::sync::OnceLock::new();
                __STARLINGS_METHODS.get_or_init(|| ::std::vec![#(#entries),*])
            }

            #args
            #invoke

            fn method(__starlings_message: &#message) -> usize {
                match *__starlings_message { #indices }
            }

            fn encode(
                __starlings_message: &#message,
                #out: &mut #rt::Envelope,
            ) -> ::core::result::Result<(), #rt::WireError> {
                match *__starlings_message { #encodes }
            }

            fn decode(
                __starlings_method: usize,
                #payload: &[u8],
                __starlings_reply: #rt::ReplyTo,
            ) -> ::core::result::Result<#message, #rt::WireError> {
                match __starlings_method {
                    #decodes
                    _ => ::core::result::Result::Err(#rt::WireError::DeserializeBadEncoding),
                }
            }

            #checks
        }
    }
}

/// Generates the schema checks of `init` and of the methods.
fn checks(actor: &Actor) -> TokenStream {
    let rt = &actor.options.runtime;
    let shape = |(_, ty)| wire_call(rt, ty, &quote!(shape()));
    let init = actor.init.arguments().filter(|_| actor.options.spawnable).map(shape);
    let methods = actor.methods.iter().map(|method| {
        let name = method.function.ident.to_string();
        let args = fixed(method).into_iter().map(shape);
        let tails = tails(method).into_iter().map(shape);
        let reply = reply_shape(rt, method);
        let kind = if matches!(method.kind, Kind::Cast) { "cast" } else { "call" };
        let evolves = if method.evolves.is_some() { " #[evolve]" } else { "" };
        let names = with_names(&format!("{kind}{evolves}"), &method.function);
        quote!(.with_method(#name, &[#(#args),*], &#reply, &[#(#tails),*]) #names)
    });
    let names = with_names("", &actor.init);
    checks_function(
        rt,
        &quote!(#rt::Checks::new(<Self as #rt::Remote>::NAME, &[#(#init),*]) #names #(#methods)*),
    )
}

/// Generates the call that adds the names of a function's arguments to the checks.
fn with_names(kind: &str, function: &Function) -> TokenStream {
    let names = function.fields().map(|argument| argument.name.to_string());
    quote!(.with_names(#kind, &[#(#names),*]))
}

/// Generates the function `checks` of an actor or a remote function, which evaluates the expression `checks` once.
pub(crate) fn checks_function(rt: &Path, checks: &TokenStream) -> TokenStream {
    quote! {
        fn checks() -> ::core::option::Option<&'static #rt::Checks> {
            // A pure function of the types, computed once.
            static __STARLINGS_CHECKS: ::std::sync::OnceLock<#rt::Checks> = ::std::sync::OnceLock::new();
            ::core::option::Option::Some(__STARLINGS_CHECKS.get_or_init(|| #checks))
        }
    }
}

/// Generates the shape of a method's reply. For a cast, that is the shape of the unit type.
fn reply_shape(rt: &Path, method: &Method) -> TokenStream {
    match &method.kind {
        Kind::Cast => wire_call(rt, &parse_quote!(()), &quote!(shape())),
        Kind::Call(reply) => wire_call(rt, reply, &quote!(shape())),
    }
}

/// Generates `args_trip` and `args_key`, the caches for the arguments of `init`.
fn args(actor: &Actor) -> TokenStream {
    let rt = &actor.options.runtime;
    let trip = trip(rt);
    let shapes = actor.init.arguments().map(|(_, ty)| wire_call(rt, ty, &quote!(shape())));
    quote! {
        fn args_trip() -> ::core::option::Option<&'static #rt::RoundTrip> {
            #trip
            // Require the trait for each argument type, so that an error points at that type.
            let _ = || (#(#shapes),*);
            ::core::option::Option::Some(&__STARLINGS_TRIP)
        }

        fn args_key() -> ::core::option::Option<&'static ::std::sync::OnceLock<#rt::MethodKey>> {
            // A pure function of the types, computed once.
            static __STARLINGS_KEY: ::std::sync::OnceLock<#rt::MethodKey> = ::std::sync::OnceLock::new();
            ::core::option::Option::Some(&__STARLINGS_KEY)
        }
    }
}

/// Generates `invoke`, which builds each message from the arguments of an invoker.
fn invoke(actor: &Actor) -> TokenStream {
    let message = message_ident(actor);
    let rt = &actor.options.runtime;
    let invoker = hygienic_ident("invoker");
    let arms = actor.methods.iter().enumerate().map(|(index, method)| {
        let variant = variant(&method.function);
        let args = bound_fields(&method.function, None);
        let taken = method.function.fields().map(|Argument { name, binding, ty }| {
            let name = name.to_string();
            let take = wire_call(rt, ty, &quote!(argument::<Self>(#invoker, #name)?));
            quote!(let #binding = #take;)
        });
        let send = match &method.kind {
            Kind::Cast => quote!(#rt::Invoker::cast(#invoker, #message::#variant { #(#args),* })),
            Kind::Call(ty) => {
                let make = quote!(|__starlings_reply| #message::#variant { #(#args,)* reply: __starlings_reply });
                wire_call(rt, ty, &quote!(call::<Self>(#invoker, #make)))
            }
        };
        quote!(#index => { #(#taken)* #send; ::core::option::Option::Some(()) })
    });
    quote! {
        fn invoke(__starlings_method: usize, #invoker: &mut impl #rt::Invoker<Self>) -> ::core::option::Option<()> {
            match __starlings_method {
                #(#arms)*
                _ => ::core::option::Option::None,
            }
        }
    }
}

/// Generates the match arms that map a message to the index of its method.
fn indices(actor: &Actor) -> TokenStream {
    let message = message_ident(actor);
    actor
        .methods
        .iter()
        .enumerate()
        .map(|(index, method)| {
            let variant = variant(&method.function);
            quote!(#message::#variant { .. } => #index,)
        })
        .collect()
}

/// Generates the match arms that encode the arguments of each message.
fn encodes(actor: &Actor) -> TokenStream {
    let message = message_ident(actor);
    let out = hygienic_ident("out");
    let keys_name = hygienic_ident("keys");
    let rt = &actor.options.runtime;
    actor
        .methods
        .iter()
        .map(|method| {
            let variant = variant(&method.function);
            let args = bound_fields(&method.function, Some(&quote!(ref)));
            let fixed = fixed(method).into_iter().map(|(arg, ty)| {
                let trip = trip(rt);
                let append = wire_call(rt, ty, &quote!(append(#arg, &__STARLINGS_TRIP, #out)?));
                quote!({ #trip #append; })
            });
            let keys = tail_keys(rt, method);
            let tails = tails(method);
            let tails = tails.iter().enumerate().map(|(at, (arg, ty))| {
                let key = quote!((#keys_name[#at], &__STARLINGS_TRIP));
                let trip = trip(rt);
                let append = wire_call(rt, ty, &quote!(append_tail(#arg, #key, #out)?));
                quote!({ #trip #append; })
            });
            quote! {
                #message::#variant { #(#args,)* .. } => {
                    #(#fixed)*
                    #keys
                    #(#tails)*
                    ::core::result::Result::Ok(())
                }
            }
        })
        .collect()
}

/// Generates the match arms that decode each message.
fn decodes(actor: &Actor) -> TokenStream {
    let message = message_ident(actor);
    let payload = hygienic_ident("payload");
    let rest = hygienic_ident("rest");
    let keys_name = hygienic_ident("keys");
    let rt = &actor.options.runtime;
    actor
        .methods
        .iter()
        .enumerate()
        .map(|(index, method)| {
            let variant = variant(&method.function);
            let args = bound_fields(&method.function, None);
            let reply = match &method.kind {
                Kind::Cast => quote!(),
                Kind::Call(ty) => {
                    let trip = trip(rt);
                    let arguments = quote!(__starlings_value, &__STARLINGS_TRIP, __starlings_out);
                    let append = wire_call(rt, ty, &quote!(append(#arguments)));
                    let encode = quote!(|__starlings_value, __starlings_out| { #trip #append });
                    quote!(reply: #rt::Reply::encoded(__starlings_reply, #encode))
                }
            };
            let fixed = fixed(method).into_iter().map(|(arg, ty)| {
                let take = wire_call(rt, ty, &quote!(take(&mut #rest)?));
                quote!(let #arg = #take;)
            });
            let keys = tail_keys(rt, method);
            let tails = tails(method);
            let tails = tails.iter().enumerate().map(
                |(at, (arg, ty))| quote!(let #arg = #rt::take_tail::<#ty>(#keys_name[#at], &mut #rest)?;),
            );
            let end = match method.evolves {
                Some(_) => quote!(#rt::skip_tails(#rest)?;),
                None => quote!(#rt::nothing_left(#rest)?;),
            };
            quote! {
                #index => {
                    let mut #rest = #payload;
                    #(#fixed)*
                    #keys
                    #(#tails)*
                    #end
                    ::core::result::Result::Ok(#message::#variant { #(#args,)* #reply })
                }
            }
        })
        .collect()
}

/// Generates the static `__STARLINGS_TRIP`, which caches the result of a type's round-trip check.
fn trip(rt: &Path) -> TokenStream {
    quote!(static __STARLINGS_TRIP: #rt::RoundTrip = #rt::RoundTrip::new();)
}

/// Generates a call of the `Travels` function `what` for a type. Every requirement of the wire format goes through this
/// one trait, with the type's span, so the compiler reports a missing impl once, at the type.
pub(crate) fn wire_call(rt: &Path, ty: &Type, what: &TokenStream) -> TokenStream {
    quote_spanned!(ty.span()=> <#ty as #rt::Travels>::#what)
}

/// Returns the arguments that every version of a method has.
fn fixed(method: &Method) -> Vec<(&Ident, &Type)> {
    let count = method.evolves.map_or(usize::MAX, |evolves| evolves.fixed);
    method.function.arguments().take(count).collect()
}

/// Returns the trailing arguments, which other versions of a method may lack.
fn tails(method: &Method) -> Vec<(&Ident, &Type)> {
    let count = method.evolves.map_or(usize::MAX, |evolves| evolves.fixed);
    method.function.arguments().skip(count).collect()
}

/// Generates the variable `keys`, which holds the schema keys of the trailing arguments.
fn tail_keys(rt: &Path, method: &Method) -> TokenStream {
    let tails = tails(method);
    if tails.is_empty() {
        return quote!();
    }
    let len = tails.len();
    let keys = hygienic_ident("keys");
    let tails = tails.into_iter().map(|(_, ty)| wire_call(rt, ty, &quote!(tail_key())));
    quote! {
        // A pure function of the types, computed once.
        static __STARLINGS_KEYS: ::std::sync::OnceLock<[u32; #len]> = ::std::sync::OnceLock::new();
        let #keys = __STARLINGS_KEYS.get_or_init(|| [#(#tails),*]);
    }
}
