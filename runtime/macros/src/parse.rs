//! Reads the `impl` block of an actor.

mod concrete;
mod durable;
mod generics;
mod interface;
mod mark;
mod mistakes;
mod options;

use concrete::concrete;
pub(crate) use interface::{
    Handler, Implementation, Interface, implementation, interface, is_trait, proxy_ident,
};
pub(crate) use mark::take_local;
use mark::{Mark, MarkOptions, take_mark};
pub(crate) use options::{Options, wire_name};
use proc_macro2::{Span, TokenStream};
use quote::ToTokens as _;
use syn::spanned::Spanned;
use syn::{
    Attribute, Error, FnArg, GenericArgument, Ident, ImplItem, ImplItemFn, ItemImpl, Pat, Path,
    PathArguments, Result, ReturnType, Type, parse_quote, parse2,
};

use crate::function::hygienic_ident;

/// An actor as written by the user.
pub(crate) struct Actor {
    pub(crate) options: Options,
    /// The block without the attributes of this macro. If it is generic, it has the bounds that an actor needs.
    pub(crate) block: ItemImpl,
    pub(crate) ty: Type,
    pub(crate) ident: Ident,
    pub(crate) init: Function,
    /// Those that other nodes can send to come first, so that they have the same indices in `Actor` and `Remote`.
    pub(crate) methods: Vec<Method>,
    pub(crate) infos: Vec<Function>,
    pub(crate) terminate: Option<Function>,
    pub(crate) unmarked: Vec<Unmarked>,
    /// The trait with its generic arguments, if this is the proxy of an interface.
    pub(crate) proxy_for: Option<Path>,
}

/// A method that is not a handler.
pub(crate) struct Unmarked {
    pub(crate) ident: Ident,
    pub(crate) arguments_count: usize,
}

/// A function of the block, with its parameters classified.
pub(crate) struct Function {
    pub(crate) ident: Ident,
    pub(crate) docs: Vec<Attribute>,
    pub(crate) is_async: bool,
    pub(crate) takes_self: bool,
    /// Whether it takes `&mut self`.
    pub(crate) may_change: bool,
    pub(crate) params: Vec<Param>,
    pub(crate) output: Type,
}

pub(crate) enum Param {
    /// `cx: &mut Cx<Self>`
    Context,
    /// `reply: Reply<R>`
    Reply(Type),
    /// `out: &Items<T>` or `out: Items<T>`, in a streaming call.
    Items { item: Type, is_borrowed: bool },
    /// `#[local] pool: Pool`, in `init`.
    Local(Argument),
    /// Anything else: part of the message.
    Argument(Argument),
}

/// An argument of a message.
pub(crate) struct Argument {
    /// The name without leading underscores, which the field of the message and the schema use. It keeps them if it
    /// would otherwise be no identifier.
    pub(crate) name: Ident,
    /// The variable that holds the value. A variable cannot shadow a constant or a unit struct, such as a remote function,
    /// so this is the name as written, which the user's own function binds too.
    pub(crate) binding: Ident,
    pub(crate) ty: Type,
}

/// A `#[cast]` or `#[call]` method.
pub(crate) struct Method {
    pub(crate) function: Function,
    pub(crate) kind: Kind,
    /// The method that decides whether a message may be handled, as in `#[cast(when = is_open)]`.
    pub(crate) guard: Option<Ident>,
    pub(crate) is_local: bool,
}

#[expect(clippy::large_enum_variant, reason = "a handful of them, at compile time")]
pub(crate) enum Kind {
    Cast,
    /// A call, with the type of its reply.
    Call(Type),
}

pub(crate) fn block(item: TokenStream) -> Result<ItemImpl> {
    parse2(item).map_err(|error| {
        let help = "#[actor] must be placed on the inherent impl block of the actor: #[actor] \
                    impl Counter { … }";
        Error::new(error.span(), help)
    })
}

pub(crate) fn actor(options: Options, mut block: ItemImpl) -> Result<Actor> {
    let ty = (*block.self_ty).clone();
    let ident = type_ident(&ty)?;
    if options.is_durable {
        durable::add_items(&options, &mut block);
    }
    let (mut init, mut terminate, mut must_be_sync) = (None, None, false);
    let (mut methods, mut infos, mut unmarked) = (Vec::new(), Vec::new(), Vec::new());
    for written in &mut block.items {
        let ImplItem::Fn(written) = written else { continue };
        let mark = take_mark(written)?;
        let local = take_local(&mut written.attrs);
        let item = &concrete(written, &ty)?;
        let name = item.sig.ident.to_string();
        let kind = mark.as_ref().map(|(mark, _)| *mark);
        mistakes::check_local(local.as_ref(), kind, written)?;
        if kind.is_some() || name == "init" || name == "terminate" {
            mistakes::check_context(item, &ty)?;
            must_be_sync |= item.sig.asyncness.is_some() && takes_shared_self(item);
        }
        match (mark, name.as_str()) {
            (Some((Mark::Info, MarkOptions { guard: Some(guard), .. })), _) => {
                let help =
                    "an #[info] method must not have a `when` guard: events cannot be postponed";
                return Err(Error::new(guard.span(), help));
            }
            (Some((Mark::Info, _)), _) => infos.push(info(item)?),
            (Some(mark), _) => {
                let method = method(item, mark, &options)?;
                methods.push(Method { is_local: local.is_some(), ..method });
            }
            (None, "init") => init = Some(self::init(item)?),
            (None, "terminate") => terminate = Some(self::terminate(item)?),
            (None, _) => unmarked.extend(self::unmarked(item)),
        }
    }
    let Some(init) = init else {
        let help = "an actor must have an init function that creates its state: async fn \
                    init(args: Args) -> Self, with or without arguments";
        return Err(Error::new(ident.span(), help));
    };
    methods.sort_by_key(|method| method.is_local);
    let mut actor = Actor {
        options,
        block,
        ty,
        ident,
        init,
        methods,
        infos,
        terminate,
        unmarked,
        proxy_for: None,
    };
    durable::check(&actor)?;
    generics::add_bounds(&mut actor, must_be_sync)?;
    if actor.options.name.is_some() {
        generics::check_sent_types(&actor)?;
        actor.remote_methods().try_for_each(mistakes::check_reply)?;
    }
    Ok(actor)
}

fn takes_shared_self(item: &ImplItemFn) -> bool {
    item.sig.receiver().is_some_and(|it| !it.to_token_stream().to_string().contains("mut"))
}

fn unmarked(item: &ImplItemFn) -> Option<Unmarked> {
    item.sig.receiver()?;
    let is_argument = |input: &&FnArg| matches!(input, FnArg::Typed(it) if !is_context(&it.ty));
    let arguments_count = item.sig.inputs.iter().filter(is_argument).count();
    Some(Unmarked { ident: item.sig.ident.clone(), arguments_count })
}

fn type_ident(ty: &Type) -> Result<Ident> {
    let ident = last_segment(ty).map(|segment| segment.ident.clone());
    ident.ok_or_else(|| Error::new(ty.span(), "an actor must be a struct or an enum"))
}

fn method(
    item: &ImplItemFn,
    (mark, MarkOptions { guard, stream }): (Mark, MarkOptions),
    options: &Options,
) -> Result<Method> {
    let mut item = item.clone();
    let is_borrowed = stream.is_some() && strip_items_reference(&mut item);
    let mut function = function(&item)?;
    let mut reply = function.params.iter().find_map(|param| match param {
        Param::Reply(ty) => Some(ty.clone()),
        _ => None,
    });
    if let Some(stream) = stream {
        let help = "a #[call(stream)] method must send through a parameter such as out: &Items<Row>, and take no Reply";
        let item = take_items(&mut function, is_borrowed).filter(|_| reply.is_none());
        let (item, rt) = (item.ok_or_else(|| Error::new(stream.span(), help))?, &options.runtime);
        reply = Some(parse_quote!(#rt::ItemStream<#item>));
    }
    needs_self(&function, "a #[cast] or #[call] method")?;
    let kind = match (mark, reply) {
        (Mark::Cast, None) => Kind::Cast,
        (Mark::Cast, Some(ty)) => {
            return Err(Error::new(ty.span(), "a #[cast] method cannot reply: make it a #[call]"));
        }
        (_, Some(ty)) => Kind::Call(ty),
        (_, None) => Kind::Call(function.output.clone()),
    };
    let is_call = matches!(kind, Kind::Call(_));
    if let Some(argument) = function.fields().find(|it| is_call && it.name == "reply") {
        let help = "an argument of a #[call] method must not be named `reply` or `_reply`, \
                    because the message keeps its Reply in a field of that name: rename the argument";
        return Err(Error::new(argument.name.span(), help));
    }
    Ok(Method { function, kind, guard, is_local: false })
}

/// Rewrites the parameter of type `&Items<T>` to `Items<T>`. Returns `false` if there is none.
fn strip_items_reference(item: &mut ImplItemFn) -> bool {
    for input in &mut item.sig.inputs {
        if let FnArg::Typed(typed) = input
            && let Some(items) = borrowed_items(&typed.ty).cloned()
        {
            *typed.ty = items;
            return true;
        }
    }
    false
}

/// Returns the `Items<T>` of a type `&Items<T>`.
fn borrowed_items(ty: &Type) -> Option<&Type> {
    let Type::Reference(reference) = ty else { return None };
    let is_items = type_argument(&reference.elem, "Items").is_some();
    (is_items && reference.mutability.is_none()).then_some(&*reference.elem)
}

/// Reclassifies the argument of type `Items<T>`, and returns `T`.
fn take_items(function: &mut Function, is_borrowed: bool) -> Option<Type> {
    function.params.iter_mut().find_map(|param| {
        let Param::Argument(argument) = param else { return None };
        let item = type_argument(&argument.ty, "Items")?.clone();
        *param = Param::Items { item: item.clone(), is_borrowed };
        Some(item)
    })
}

fn info(item: &ImplItemFn) -> Result<Function> {
    let function = function(item)?;
    needs_self(&function, "an #[info] method")?;
    if function.arguments().count() == 1 {
        return Ok(function);
    }
    let help = "an #[info] method must take exactly one event argument, as in fn down(&mut self, \
                down: Down), with or without cx: &mut Cx<Self>";
    Err(Error::new(function.ident.span(), help))
}

fn init(item: &ImplItemFn) -> Result<Function> {
    let function = function(item)?;
    if function.takes_self {
        let help = "init creates the actor's state, so it must not take self: async fn \
                    init(args: Args, cx: &mut Cx<Self>) -> Self";
        return Err(Error::new(item.sig.span(), help));
    }
    if matches!(item.sig.output, ReturnType::Default) {
        let help = "init must return the actor's state: -> Self, or -> Result<Self>";
        return Err(Error::new(item.sig.span(), help));
    }
    Ok(function)
}

fn terminate(item: &ImplItemFn) -> Result<Function> {
    let help = "terminate must have the signature fn terminate(&mut self, reason: &ExitReason), \
                with or without cx: &mut Cx<Self>";
    let wrong = || Error::new(item.sig.span(), help);
    let mut item = item.clone();
    let mut is_reason = false;
    for input in &mut item.sig.inputs {
        if let FnArg::Typed(typed) = input
            && let Type::Reference(reference) = &*typed.ty
            && last_segment(&reference.elem).is_some_and(|s| s.ident == "ExitReason")
        {
            is_reason = true;
            *typed.ty = parse_quote!(ExitReason);
        }
    }
    let function = function(&item)?;
    let fits = function.takes_self && is_reason && function.arguments().count() == 1;
    if fits { Ok(function) } else { Err(wrong()) }
}

fn needs_self(function: &Function, what: &str) -> Result<()> {
    if function.takes_self {
        return Ok(());
    }
    let help = format!("{what} must take &self or &mut self");
    Err(Error::new(function.ident.span(), help))
}

fn function(item: &ImplItemFn) -> Result<Function> {
    let signature = &item.sig;
    if !signature.generics.params.is_empty() {
        let help =
            "this actor method must not have generic or lifetime parameters: use concrete types";
        return Err(Error::new(signature.generics.span(), help));
    }
    let mut takes_self = false;
    let mut params = Vec::new();
    for input in &signature.inputs {
        match input {
            FnArg::Receiver(_) => takes_self = true,
            FnArg::Typed(typed) => {
                let is_local = take_local(&mut typed.attrs.clone()).is_some();
                params.push(match param(&typed.pat, &typed.ty, params.len())? {
                    Param::Argument(argument) if is_local => Param::Local(argument),
                    param => param,
                });
            }
        }
    }
    let output = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, ty) => (**ty).clone(),
    };
    let docs = item.attrs.iter().filter(|attribute| attribute.path().is_ident("doc"));
    Ok(Function {
        ident: signature.ident.clone(),
        docs: docs.cloned().collect(),
        is_async: signature.asyncness.is_some(),
        takes_self,
        may_change: !takes_shared_self(item),
        params,
        output,
    })
}

fn param(pat: &Pat, ty: &Type, at: usize) -> Result<Param> {
    if is_context(ty) {
        return Ok(Param::Context);
    }
    if let Type::Reference(reference) = ty {
        let is_static = reference.lifetime.as_ref().is_some_and(|l| l.ident == "static");
        if !is_static || reference.mutability.is_some() {
            let help = if borrowed_items(ty).is_some() {
                "a method that takes &Items must be marked #[call(stream)]"
            } else {
                "the arguments of a message must be owned: use String for &str, Vec<T> for &[T], T for &T"
            };
            return Err(Error::new(ty.span(), help));
        }
    }
    if let Some(reply) = type_argument(ty, "Reply") {
        return Ok(Param::Reply(reply.clone()));
    }
    if last_segment(ty)
        .is_some_and(|segment| segment.ident == "Reply" && segment.arguments.is_none())
    {
        return Err(Error::new(
            ty.span(),
            "Reply must name the type of the answer, as in Reply<u32>",
        ));
    }
    match pat {
        Pat::Ident(ident) => {
            let mut binding = ident.ident.clone();
            let mut name = binding.clone();
            if binding.to_string().starts_with('_') {
                name = without_underscores(&binding).unwrap_or(name);
                // With the user's span, lints would report the use of a variable that is marked as unused.
                binding.set_span(Span::mixed_site().located_at(binding.span()));
            }
            Ok(Param::Argument(Argument { name, binding, ty: ty.clone() }))
        }
        Pat::Wild(wild) => {
            let name = format!("unused_{at}");
            let binding = hygienic_ident(&name);
            let name = Ident::new(&name, wild.underscore_token.span);
            Ok(Param::Argument(Argument { name, binding, ty: ty.clone() }))
        }
        other => Err(Error::new(
            other.span(),
            "an argument of a message must be a plain name, not a pattern",
        )),
    }
}

/// Returns `None` if the rest is no identifier, as in `_type` or `_1`.
pub(crate) fn without_underscores(written: &Ident) -> Option<Ident> {
    let text = written.to_string();
    let bare = text.trim_start_matches('_');
    // syn accepts `gen`, which is a keyword only from edition 2024 on.
    if bare == "gen" {
        return Some(Ident::new_raw(bare, written.span()));
    }
    // The compiler would report a malformed number, such as `0x`, instead of returning an error.
    let is_legal = bare.starts_with(char::is_alphabetic) && syn::parse_str::<Ident>(bare).is_ok();
    is_legal.then(|| Ident::new(bare, written.span()))
}

fn is_context(ty: &Type) -> bool {
    matches!(ty, Type::Reference(it) if last_segment(&it.elem).is_some_and(|it| it.ident == "Cx"))
}

/// Returns the `T` of a type `name<T>`.
pub(crate) fn type_argument<'a>(ty: &'a Type, name: &str) -> Option<&'a Type> {
    let segment = last_segment(ty).filter(|segment| segment.ident == name)?;
    let PathArguments::AngleBracketed(arguments) = &segment.arguments else { return None };
    let GenericArgument::Type(argument) = arguments.args.first()? else { return None };
    Some(argument)
}

pub(crate) fn last_segment(ty: &Type) -> Option<&syn::PathSegment> {
    match ty {
        Type::Path(path) => path.path.segments.last(),
        // A type that `macro_rules!` has passed on.
        Type::Group(group) => last_segment(&group.elem),
        _ => None,
    }
}

impl Actor {
    /// Whether other nodes can send to a method.
    pub(crate) fn is_remote(&self, method: &Method) -> bool {
        self.options.name.is_some() && !method.is_local
    }

    pub(crate) fn remote_methods(&self) -> impl Iterator<Item = &Method> {
        self.methods.iter().filter(|method| self.is_remote(method))
    }
}

impl Function {
    /// The arguments that are part of the message.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &Argument> {
        self.params.iter().filter_map(|param| match param {
            Param::Argument(argument) => Some(argument),
            _ => None,
        })
    }

    /// The parameters that the node provides.
    pub(crate) fn resources(&self) -> impl Iterator<Item = &Argument> {
        self.params.iter().filter_map(|param| match param {
            Param::Local(argument) => Some(argument),
            _ => None,
        })
    }

    /// The type of the items, if this is a streaming call.
    pub(crate) fn item(&self) -> Option<&Type> {
        self.params.iter().find_map(|param| match param {
            Param::Items { item, .. } => Some(item),
            _ => None,
        })
    }

    /// Whether this is a streaming call that takes `&Items<T>`.
    pub(crate) fn borrows_items(&self) -> bool {
        self.params.iter().any(|param| matches!(param, Param::Items { is_borrowed: true, .. }))
    }

    /// The variables and types of these arguments.
    pub(crate) fn arguments(&self) -> impl Iterator<Item = (&Ident, &Type)> {
        self.fields().map(|argument| (&argument.binding, &argument.ty))
    }

    pub(crate) fn defers_reply(&self) -> bool {
        self.params.iter().any(|param| matches!(param, Param::Reply(_) | Param::Items { .. }))
    }

    pub(crate) fn span(&self) -> Span {
        self.ident.span()
    }
}
