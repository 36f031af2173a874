//! Generates the code for a trait with `#[actor]`: its proxy, the trait as actors implement it, and its methods on their
//! addresses.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::ext::IdentExt as _;
use syn::{Ident, ItemTrait, parse_quote};

use super::actor_impl::wire;
use super::message_queries::{call_items, defers_replies, method_names};
use super::{
    bound_fields, codec, context, hidden_type, message, message_ident, message_type, reference,
    remote, unused_arm, variant, waiting,
};
use crate::parse::{Actor, Function, Interface, Kind, Method, proxy_ident};

pub(crate) fn interface(Interface { item, proxy }: &Interface) -> TokenStream {
    let parts = [
        definition(item, proxy),
        object_impls(proxy),
        proxy_type(proxy),
        methods_of_implementers(proxy),
        crate::hidden::warnings(proxy),
        message(proxy),
        remote::remote(proxy),
        reference::methods(proxy),
    ];
    parts.into_iter().chain(waiting::casts(proxy)).collect()
}

/// Returns the number by which an impl refers to a method of its trait. It is the FNV-1a hash of the name.
pub(super) fn name_hash(method: &Ident) -> u64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    method.unraw().to_string().bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Generates the trait. Its functions have one form, whichever parameters a handler chooses. They take no `self`, so that
/// `self.nick()` calls the handler as it is written.
fn definition(item: &ItemTrait, proxy: &Actor) -> TokenStream {
    let ItemTrait { attrs, vis, ident, generics, supertraits, .. } = item;
    let (rt, cx, message) = (&proxy.options.runtime, context(), message_type(proxy));
    let bounds = &proxy.block.generics.where_clause;
    let future =
        quote!(impl ::core::future::Future<Output = #rt::Result<()>> + ::core::marker::Send);

    let functions = proxy.methods.iter().map(|method| {
        let Function { ident, docs, .. } = &method.function;
        let parameters = method.function.arguments().map(|(name, ty)| quote!(#name: #ty));
        let responder = responder_type(proxy, method);
        quote! {
            #(#docs)*
            fn #ident(_: &mut Self, #(#parameters,)* _: #responder, _: &mut #rt::Cx<Self>) -> #future
            where
                Self: #rt::Actor;
        }
    });
    let arms = proxy.methods.iter().map(|method| arm(proxy, method));
    let unused = unused_arm(proxy);
    quote! {
        #(#attrs)*
        #[allow(unused_variables, clippy::all, clippy::pedantic, clippy::nursery, reason = "the signatures are generated")]
        #vis trait #ident #generics: 'static + #supertraits #bounds {
            #(#functions)*

            #[doc(hidden)]
            #[inline]
            fn __starlings_handle(&mut self, __starlings_message: #message, #cx: &mut #rt::Cx<Self>) -> #future
            where
                Self: #rt::Actor,
            {
                async move { match __starlings_message { #(#arms)* #unused } }
            }
        }
    }
}

fn responder_type(proxy: &Actor, method: &Method) -> TokenStream {
    let rt = &proxy.options.runtime;
    match (&method.kind, method.function.item()) {
        (Kind::Cast, _) => quote!(#rt::generated::interfaces::NoReply),
        (Kind::Call(_), Some(item)) => quote!(#rt::generated::interfaces::StreamReply<#item>),
        (Kind::Call(reply), None) => quote!(#rt::Reply<#reply>),
    }
}

/// Generates the match arm that passes a message to the implementer.
fn arm(proxy: &Actor, method: &Method) -> TokenStream {
    let (rt, cx, interface) = (&proxy.options.runtime, context(), &proxy.proxy_for);
    let function = &method.function;
    let responder = match (&method.kind, function.item()) {
        (Kind::Cast, _) => quote!(#rt::generated::interfaces::NoReply),
        (Kind::Call(_), None) => quote!(__starlings_reply),
        (Kind::Call(_), Some(item)) => {
            let encode = codec::item_encoder(proxy, method, item);
            quote!({
                let __starlings_is_positional = #rt::generated::is_call_positional(&__starlings_reply);
                #rt::generated::interfaces::StreamReply::<#item> { reply: __starlings_reply, encode: #encode }
            })
        }
    };
    let (message, name) = (with_fields(proxy, method), &function.ident);
    let arguments = function.fields().map(|argument| &argument.binding);
    quote! {
        #message => <Self as #interface>::#name(self, #(#arguments,)* #responder, #cx).await,
    }
}

/// Generates the impls for `dyn Trait`. `Referent` holds for every lifetime of the object, because the compiler erases
/// `'static` when it checks that a future is `Send`.
fn object_impls(proxy: &Actor) -> TokenStream {
    let (rt, ty, interface) = (&proxy.options.runtime, &proxy.ty, &proxy.proxy_for);
    let (generics, _, bounds) = proxy.block.generics.split_for_impl();
    let name = proxy.options.name.as_ref().map(syn::LitStr::value).unwrap_or_default();
    let declared = proxy.methods.iter().enumerate().map(|(index, method)| {
        let (hash, responder) = (name_hash(&method.function.ident), responder_type(proxy, method));
        quote! {
            #[automatically_derived]
            impl #generics #rt::generated::interfaces::Declares<#hash> for dyn #interface #bounds {
                const INDEX: usize = #index;
                type Responder = #responder;
            }
        }
    });
    quote! {
        #[automatically_derived]
        impl #generics #rt::Referent for dyn #interface + '_ #bounds {
            type Actor = #ty;
        }

        #[automatically_derived]
        impl #generics #rt::generated::interfaces::Named for dyn #interface #bounds {
            const NAME: &'static str = #name;
        }

        #(#declared)*
    }
}

/// Generates the proxy. It implements its own interface, because a `Probe` has a pid of this type.
fn proxy_type(proxy: &Actor) -> TokenStream {
    let (rt, ty, interface) = (&proxy.options.runtime, &proxy.ty, &proxy.proxy_for);
    let (name, message) = (proxy_ident(&proxy.ident), message_type(proxy));
    let (generics, _, bounds) = proxy.block.generics.split_for_impl();
    let parameters = proxy.block.generics.type_params().map(|param| &param.ident);
    let call_items = call_items(proxy);
    let defers_replies = defers_replies(proxy);
    let method_names = method_names(proxy);
    let wire = wire(proxy);
    let own_bounds = proxy.own_generics().where_clause;
    let hidden = hidden_type();
    quote! {
        #hidden
        pub struct #name #generics (::core::convert::Infallible, #(::core::marker::PhantomData<fn() -> #parameters>),*) #own_bounds;

        #[automatically_derived]
        impl #generics #rt::Actor for #ty #bounds {
            type Args = ::core::convert::Infallible;
            type Message = #message;
            const HANDS_OFF_CASTS: bool = true;
            const TYPE_FLAGS: #rt::generated::Flags = #rt::generated::Flags {
                exposes_replies: true,
                defers_replies: #defers_replies,
                ..#rt::generated::Flags::NONE
            };
            const PROXY_FOR: ::core::option::Option<fn() -> &'static str> =
                ::core::option::Option::Some(::core::any::type_name::<dyn #interface>);

            async fn init(__starlings_never: Self::Args, _: &mut #rt::Cx<Self>) -> #rt::Result<Self> {
                match __starlings_never {}
            }

            async fn handle(&mut self, _: #message, _: &mut #rt::Cx<Self>) -> #rt::Result<()> {
                match self.0 {}
            }

            #call_items
            #method_names
            #wire
        }

        #[automatically_derived]
        impl #generics #rt::Implements<dyn #interface + '_> for #ty #bounds {
            #[inline]
            fn wrap(__starlings_message: #message) -> #message {
                __starlings_message
            }

            #[inline]
            fn into_wrapped(__starlings_message: #message) -> ::core::option::Option<#message> {
                ::core::option::Option::Some(__starlings_message)
            }

            #[inline]
            fn as_wrapped(__starlings_message: &#message) -> ::core::option::Option<&#message> {
                ::core::option::Option::Some(__starlings_message)
            }
        }
    }
}

/// Generates the trait that gives the interface's methods to the `Pid` and the `Ref` of each implementer.
fn methods_of_implementers(proxy: &Actor) -> TokenStream {
    let (rt, ty, interface) = (&proxy.options.runtime, &proxy.ty, &proxy.proxy_for);
    let name = format_ident!("{}Methods", proxy.ident);
    let doc = format!(
        "The calls and casts of [`{}`] on the pid or `Ref` of an actor that implements it.",
        proxy.ident
    );
    let (generics, arguments, bounds) = proxy.block.generics.split_for_impl();
    let with_actor = |bound: TokenStream| {
        let mut generics = proxy.block.generics.clone();
        generics
            .params
            .push(parse_quote!(__StarlingsActor: #bound #rt::Implements<dyn #interface>));
        generics
    };
    let (of_pid, of_ref) = (with_actor(quote!()), with_actor(quote!(#rt::Referable +)));

    let target = quote!(::core::convert::AsRef::<#rt::generated::Target>::as_ref(&**self));
    let (mut declared, mut by_pid, mut by_ref) = (Vec::new(), Vec::new(), Vec::new());
    for method in &proxy.methods {
        let Function { ident, docs, .. } = &method.function;
        let parameters = method.function.arguments().map(|(name, ty)| quote!(#name: #ty));
        let head = quote!(fn #ident(&self #(, #parameters)*));
        let message = with_fields(proxy, method);
        let wrapped = quote!(<__StarlingsActor as #rt::Implements<dyn #interface>>::wrap(#message));
        if let Kind::Call(reply) = &method.kind {
            let head = quote!(#head -> Self::Call<#reply>);
            let decode = codec::reply_decoder(proxy, method, reply);
            let build =
                if method.function.item().is_some() { quote!(stream) } else { quote!(call) };
            declared.push(quote!(#(#docs)* #head;));
            by_pid.push(
                quote!(#head { #rt::Call::new(self, #decode, |__starlings_reply| #wrapped) }),
            );
            by_ref.push(quote!(#head { #target.#build(#decode, |__starlings_reply| #message) }));
        } else {
            let head = quote!(#head -> ::core::result::Result<(), #rt::CastError>);
            declared.push(quote!(#(#docs)* #head;));
            by_pid.push(quote!(#head { self.cast(#wrapped) }));
            by_ref.push(quote!(#head { #target.cast::<#ty>(#message) }));
        }
    }

    quote! {
        #[doc = #doc]
        #[allow(
            missing_docs, unreachable_pub, private_interfaces, private_bounds, unnameable_types, dead_code, clippy::all,
            reason = "mirrors the trait's own methods"
        )]
        pub trait #name #generics #bounds {
            /// `Call` for a pid, and `RefCall` for a `Ref`.
            type Call<__StarlingsReply>;
            #(#declared)*
        }

        #[automatically_derived]
        impl #of_pid #name #arguments for #rt::Pid<__StarlingsActor> #bounds {
            type Call<__StarlingsReply> = #rt::Call<__StarlingsActor, __StarlingsReply>;
            #(#by_pid)*
        }

        #[automatically_derived]
        impl #of_ref #name #arguments for #rt::Ref<__StarlingsActor> #bounds {
            type Call<__StarlingsReply> = #rt::RefCall<#ty, __StarlingsReply>;
            #(#by_ref)*
        }
    }
}

/// Generates a method's message with a variable for each field, as an expression or a pattern.
fn with_fields(proxy: &Actor, method: &Method) -> TokenStream {
    let (message, variant) = (message_ident(proxy), variant(&method.function));
    let mut fields = bound_fields(&method.function, None);
    if matches!(method.kind, Kind::Call(_)) {
        fields.push(quote!(reply: __starlings_reply));
    }
    quote!(#message::#variant { #(#fields),* })
}

/// Generates the method `pid` of an interface's `Ref`, unless the interface has a method of that name.
pub(super) fn pid_of_ref(proxy: &Actor) -> Option<TokenStream> {
    let is_taken = proxy.methods.iter().any(|method| method.function.ident.unraw() == "pid");
    if proxy.proxy_for.is_none() || is_taken {
        return None;
    }

    let (rt, ty) = (&proxy.options.runtime, &proxy.ty);
    Some(quote! {
        /// Returns the pid of the current instance, for a link or a monitor.
        pub async fn pid(&self) -> ::core::result::Result<#rt::AnyPid, #rt::RefError> {
            self.0.pid::<#ty>().await.map(::core::convert::Into::into)
        }
    })
}
