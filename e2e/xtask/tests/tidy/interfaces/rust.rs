//! Lists the public items of Rust source files.

use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::{
    Attribute, Expr, FnArg, ImplItem, Item, ItemImpl, Signature, Token, UseTree, Visibility,
};

/// The public items of a crate.
#[derive(Default)]
pub(super) struct PublicItems {
    /// One line for each name, type, constant value and trait implementation.
    pub(super) lines: Vec<String>,
    /// The structs whose fields are all public.
    pub(super) open_structs: Vec<String>,
}

fn text(tokens: &impl ToTokens) -> String {
    tokens.to_token_stream().to_string().replace(' ', "")
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Describes a function without the names of its parameters, which callers do not see.
fn signature(function: &Signature) -> String {
    let parameter = |input: &FnArg| match input {
        FnArg::Receiver(receiver) => text(receiver),
        FnArg::Typed(typed) => text(&typed.ty),
    };
    let parameters: Vec<String> = function.inputs.iter().map(parameter).collect();
    format!("fn {}({}){}", function.ident, parameters.join(", "), text(&function.output))
}

fn exported(tree: &UseTree) -> Vec<String> {
    match tree {
        UseTree::Path(path) => exported(&path.tree),
        UseTree::Group(group) => group.items.iter().flat_map(exported).collect(),
        UseTree::Rename(rename) => vec![rename.rename.to_string()],
        UseTree::Name(_) | UseTree::Glob(_) => vec![text(tree)],
    }
}

impl PublicItems {
    /// Adds the items of a file that is part of `module`.
    pub(super) fn add_file(&mut self, module: &str, source: &str) {
        for item in syn::parse_file(source).expect("it compiles").items {
            match item {
                Item::Mod(it) if is_public(&it.vis) => {
                    self.add(module, format!("mod {}", it.ident))
                }
                Item::Use(it) if is_public(&it.vis) => {
                    exported(&it.tree).iter().for_each(|it| self.add(module, format!("use {it}")));
                }
                Item::Fn(it) if is_public(&it.vis) => self.add(module, signature(&it.sig)),
                Item::Const(it) if is_public(&it.vis) => {
                    self.add_constant(&format!("{module}::{}", it.ident), &it.ty, &it.expr);
                }
                Item::Struct(it) if is_public(&it.vis) => {
                    let name = format!("{module}::{}", it.ident);
                    self.add_derives(&name, &it.attrs);
                    for field in it.fields.iter().filter(|field| is_public(&field.vis)) {
                        self.add(
                            &name,
                            format!("field {} {}", text(&field.ident), text(&field.ty)),
                        );
                    }
                    if it.fields.iter().all(|field| is_public(&field.vis)) {
                        self.open_structs.push(name);
                    }
                }
                Item::Enum(it) if is_public(&it.vis) => {
                    let name = format!("{module}::{}", it.ident);
                    self.add_derives(&name, &it.attrs);
                    for variant in &it.variants {
                        let field =
                            |it: &syn::Field| format!(" {} {}", text(&it.ident), text(&it.ty));
                        let fields: String = variant.fields.iter().map(field).collect();
                        self.add(&name, format!("variant {}{fields}", variant.ident));
                    }
                }
                Item::Impl(it) => self.add_impl(module, &it),
                _ => {}
            }
        }
    }

    fn add(&mut self, owner: &str, fact: String) {
        self.lines.push(format!("{owner}: {fact}"));
    }

    /// Adds a constant. A list may gain elements.
    fn add_constant(&mut self, name: &str, type_: &syn::Type, value: &Expr) {
        match value {
            Expr::Reference(it) if matches!(*it.expr, Expr::Array(_)) => {
                self.add_constant(name, type_, &it.expr);
            }
            Expr::Array(list) => {
                list.elems.iter().for_each(|it| self.add(name, format!("element {}", text(it))));
            }
            _ => self.add(name, format!("{} = {}", text(type_), text(value))),
        }
    }

    fn add_derives(&mut self, name: &str, attributes: &[Attribute]) {
        for derive in attributes.iter().filter(|it| it.path().is_ident("derive")) {
            let traits =
                derive.parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated);
            for it in traits.expect("a list of traits") {
                // Both macros implement the same trait.
                self.add(name, format!("impl {}", text(&it).replace("KubeSchema", "JsonSchema")));
            }
        }
    }

    fn add_impl(&mut self, module: &str, block: &ItemImpl) {
        let type_ = text(&block.self_ty);
        let name = format!("{module}::{}", type_.split('<').next().unwrap_or_default());
        if let Some((path, _)) = &block.trait_ {
            self.add(&name, format!("impl {}", text(path)));
        }
        for item in &block.items {
            match item {
                ImplItem::Fn(it) if is_public(&it.vis) => self.add(&name, signature(&it.sig)),
                ImplItem::Const(it) if is_public(&it.vis) => {
                    self.add_constant(&format!("{name}::{}", it.ident), &it.ty, &it.expr);
                }
                _ => {}
            }
        }
    }
}
