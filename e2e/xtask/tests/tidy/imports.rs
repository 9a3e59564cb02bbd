//! The import graph between the source files of a crate.
//!
//! A file imports another if it names an item that the other defines. Re-exports are followed to
//! the definition and are not imports themselves. Test code and method calls are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, Item, Token, UseTree, Visibility};

/// A path as its segments. The crate root is the empty path.
pub(crate) type ModulePath = Vec<String>;
/// The imports of each file's module.
pub(crate) type Graph = BTreeMap<ModulePath, BTreeSet<ModulePath>>;

/// The limit on a chain of re-exports, which ends the resolution of a name that refers to itself.
const MAX_REEXPORTS: usize = 10;

/// The names that one file declares and uses.
#[derive(Default)]
struct Module {
    children: Vec<String>,
    /// The target of each name that a `use` brings into scope.
    aliases: BTreeMap<String, ModulePath>,
    paths: BTreeSet<ModulePath>,
}

impl Module {
    fn add_use(&mut self, prefix: &[String], tree: &UseTree, is_reexport: bool) {
        let join = |name: &syn::Ident| match name.to_string() {
            name if name == "self" && !prefix.is_empty() => prefix.to_vec(),
            name => [prefix, &[name]].concat(),
        };
        let (path, alias) = match tree {
            UseTree::Path(path) => {
                return self.add_use(&join(&path.ident), &path.tree, is_reexport);
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.add_use(prefix, tree, is_reexport));
            }
            UseTree::Name(name) => (join(&name.ident), join(&name.ident).pop()),
            UseTree::Rename(name) => (join(&name.ident), Some(name.rename.to_string())),
            UseTree::Glob(_) => ([prefix, &["*".to_owned()]].concat(), None),
        };
        self.aliases.extend(alias.map(|alias| (alias, path.clone())));
        if !is_reexport {
            self.paths.insert(path);
        }
    }
}

fn is_test(attributes: &[Attribute]) -> bool {
    let lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.into_iter().any(|list| list.path.is_ident("cfg") && list.tokens.to_string() == "test")
}

impl Visit<'_> for Module {
    fn visit_item(&mut self, item: &Item) {
        match item {
            Item::Mod(syn::ItemMod { attrs, .. })
            | Item::Use(syn::ItemUse { attrs, .. })
            | Item::Impl(syn::ItemImpl { attrs, .. })
            | Item::Fn(syn::ItemFn { attrs, .. })
                if is_test(attrs) => {}
            Item::Mod(module) if module.content.is_none() => {
                self.children.push(module.ident.to_string());
            }
            Item::Use(import) => {
                self.add_use(&[], &import.tree, !matches!(import.vis, Visibility::Inherited));
            }
            _ => visit::visit_item(self, item),
        }
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        if !is_test(&function.attrs) {
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        self.paths.insert(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        if let Ok(args) = call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated) {
            args.iter().for_each(|arg| self.visit_expr(arg));
        }
    }
}

/// Builds the import graph of a crate. `read` returns a file by its path relative to `src`.
pub(crate) fn graph(read: impl Fn(&Path) -> Option<String>) -> Graph {
    let mut modules = BTreeMap::new();
    let mut queue = vec![ModulePath::new()];
    while let Some(path) = queue.pop() {
        let stem = path.join("/");
        let candidates = match path.is_empty() {
            true => ["lib.rs".to_owned(), "main.rs".to_owned()],
            false => [format!("{stem}.rs"), format!("{stem}/mod.rs")],
        };
        let Some(text) = candidates.iter().find_map(|name| read(name.as_ref())) else { continue };
        let mut module = Module::default();
        module.visit_file(&syn::parse_file(&text).unwrap_or_else(|e| panic!("{stem}: {e}")));
        queue.extend(
            module.children.iter().map(|child| [&path[..], std::slice::from_ref(child)].concat()),
        );
        modules.insert(path, module);
    }
    let imports = |(own, module): (&ModulePath, &Module)| {
        let used = module.paths.iter().filter_map(|path| resolve(&modules, own, path, 0));
        (own.clone(), used.filter(|used| used != own).collect())
    };
    modules.iter().map(imports).collect()
}

/// Returns the module that defines the item at `path`, or `None` if the path names a module, a
/// local item or another crate.
fn resolve(
    modules: &BTreeMap<ModulePath, Module>,
    from: &ModulePath,
    path: &[String],
    depth: usize,
) -> Option<ModulePath> {
    let mut at = from.clone();
    for (position, name) in path.iter().enumerate() {
        let (module, rest) = (modules.get(&at)?, &path[position + 1..]);
        let alias = module.aliases.get(name).filter(|_| depth < MAX_REEXPORTS);
        match (name.as_str(), alias) {
            ("crate", _) => at.clear(),
            ("super", _) => drop(at.pop()),
            ("self", _) => {}
            // A module and a re-exported function may have the same name.
            (_, None) if module.children.contains(name) => at.push(name.clone()),
            _ if module.children.contains(name) && !rest.is_empty() => at.push(name.clone()),
            (_, Some(target)) => return resolve(modules, &at, &[target, rest].concat(), depth + 1),
            (_, None) => return (position > 0).then_some(at),
        }
    }
    None
}

/// Returns the sets of two or more modules that all import each other, directly or not.
pub(crate) fn cycles(graph: &Graph) -> BTreeSet<BTreeSet<&ModulePath>> {
    let reachable: BTreeMap<&ModulePath, BTreeSet<&ModulePath>> =
        graph.keys().map(|start| (start, reachable_from(graph, start))).collect();
    let mut cycles = BTreeSet::new();
    for (module, reached) in &reachable {
        let mut cycle = reached.clone();
        cycle.retain(|other| reachable.get(other).is_some_and(|back| back.contains(module)));
        if cycle.len() > 1 {
            cycles.insert(cycle);
        }
    }
    cycles
}

fn reachable_from<'a>(graph: &'a Graph, start: &'a ModulePath) -> BTreeSet<&'a ModulePath> {
    let (mut seen, mut queue) = (BTreeSet::from([start]), vec![start]);
    while let Some(module) = queue.pop() {
        queue.extend(graph.get(module).into_iter().flatten().filter(|next| seen.insert(*next)));
    }
    seen
}

#[test]
fn cycles_are_found_through_reexports_but_not_through_tests() {
    let graph = graph(|path| {
        let text = match path.to_str()? {
            "lib.rs" => "mod a; mod b; mod c; mod d; pub use b::B;",
            "a.rs" => "use crate::B; pub struct A(B);",
            "b/mod.rs" => "use super::c; pub struct B; fn f() { assert!(c::check()); }",
            "c.rs" => "pub fn check() -> crate::a::A {} #[cfg(test)] mod t { use crate::d::D; }",
            "d.rs" => "pub struct D(crate::B);",
            _ => return None,
        };
        Some(text.to_owned())
    });
    let names = |cycle: BTreeSet<&ModulePath>| cycle.iter().map(|path| path.concat()).collect();
    assert_eq!(cycles(&graph).into_iter().map(names).collect::<Vec<String>>(), ["abc"]);
}
