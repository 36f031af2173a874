//! Adds the items that every durable actor has, and refuses those that it must not have.

use syn::spanned::Spanned;
use syn::{Error, ImplItem, ItemImpl, Result, parse_quote};

use super::{Actor, Function, Options};

/// The method through which durable sends and idempotent calls reach an actor.
const SERVE: &str = "__starlings_durable";

/// Adds the hidden method, and an `init` unless there is one.
pub(super) fn add_items(options: &Options, block: &mut ItemImpl) {
    let (rt, durable) = (&options.runtime, options.durable());
    if !block.items.iter().any(|it| matches!(it, ImplItem::Fn(it) if it.sig.ident == "init")) {
        block.items.push(parse_quote! {
            fn init() -> Self {
                ::core::default::Default::default()
            }
        });
    }
    block.items.push(parse_quote! {
        #[call]
        #[doc(hidden)]
        async fn __starlings_durable(
            &mut self,
            __starlings_request: #durable::generated::Bytes,
            __starlings_reply: #rt::Reply<#durable::generated::Bytes>,
            __starlings_cx: &mut #rt::Cx<Self>,
        ) -> #rt::Result<()> {
            #durable::generated::serve(self, &__starlings_request, __starlings_reply, __starlings_cx).await
        }
    });
}

pub(super) fn check(actor: &Actor) -> Result<()> {
    let Actor { options, block, ident, init, methods, infos, terminate, .. } = actor;
    let refuse = |span, help: &str| Err(Error::new(span, help));
    if !options.is_durable {
        if let Some(path) = options.removed_fields.first() {
            return refuse(path.span(), "`removed_fields` must be used on a durable actor");
        }
        let is_plain = options.sends_to.is_empty() && options.idempotency_secs.is_none();
        let help = "`sends_to` and `idempotency_secs` need durable = Strict";
        return if is_plain { Ok(()) } else { refuse(ident.span(), help) };
    }
    if options.name.is_none() || !block.generics.params.is_empty() {
        let help = "a durable actor must have a name, as in #[actor(name = \"shop.cart\", durable = Strict)], \
                    and no generic parameters";
        return refuse(block.self_ty.span(), help);
    }
    if let Some(terminate) = terminate {
        let help = "a durable actor must not have terminate: each handler stores its own changes";
        return refuse(terminate.span(), help);
    }
    let mut functions = methods.iter().map(|it| &it.function).chain(infos).chain([init]);
    if let Some(function) = functions.find(|it| it.is_async && !it.is_durable_entry()) {
        let help = "init and the handlers of a durable actor must not be async, because each is one \
                    transaction: use cx.send for another durable actor, and a job or cx.task for I/O";
        return refuse(function.span(), help);
    }
    let mut own = methods.iter().filter(|it| !it.function.is_durable_entry());
    if let Some(method) = own.find(|it| it.function.defers_reply() || it.guard.is_some()) {
        let help = "a handler of a durable actor must not take a Reply, stream or have a guard: store \
                    a pending state and return, and let the caller ask again";
        return refuse(method.function.span(), help);
    }
    Ok(())
}

impl Function {
    /// Whether this is the hidden method of a durable actor.
    pub(crate) fn is_durable_entry(&self) -> bool {
        self.ident == SERVE
    }
}
