//! The pages that every type of resource gets from its description: an index, a list and a detail page.

pub mod detail;
mod links;
pub mod list;
mod paging;
mod reader;
mod search;
mod values;

pub use links::{address_in_stack, detail_address, type_of_list};

use super::page;
use crate::reply::Reply;
use crate::visitor::Visitor;
use breakwater_descriptions::{Listing, ResourceType, catalog};
use maud::html;
use std::collections::BTreeMap;

/// The path of the index.
pub const INDEX: &str = "catalog";

/// A type of resource that has pages.
#[derive(Clone, Copy)]
struct ListedType {
    kind: &'static ResourceType,
    listing: &'static Listing,
}

impl ListedType {
    fn of(kind: &'static ResourceType) -> Option<ListedType> {
        let listing = kind.listing.as_ref().filter(|listing| !listing.title.is_empty())?;
        Some(ListedType { kind, listing })
    }

    fn all() -> impl Iterator<Item = ListedType> {
        catalog::types().filter_map(ListedType::of)
    }

    fn named(name: &str) -> Option<ListedType> {
        ListedType::of(catalog::find(name)?)
    }

    fn parent(self) -> Option<ListedType> {
        ListedType::of(self.listing.parent?)
    }

    fn service_title(self) -> &'static str {
        let mut services = catalog::services().iter();
        let service = services.find(|service| service.types.iter().any(|kind| kind.name == self.kind.name));
        service.map_or("", |service| short_title(service.title))
    }
}

fn short_title(title: &str) -> &str {
    title.trim_start_matches("Amazon ").trim_start_matches("AWS ")
}

pub fn show_index(visitor: &Visitor<'_>) -> Reply {
    let mut services = catalog::services().to_vec();
    services.sort_by_key(|service| short_title(service.title).to_lowercase());
    let content = html! {
        div #catalog {
            @for service in services {
                @let types = service.types.iter().copied().filter_map(ListedType::of);
                @let types = BTreeMap::from_iter(types.map(|listed| (listed.listing.title.to_lowercase(), listed)));
                @if !types.is_empty() {
                    section.card {
                        h2 { (short_title(service.title)) }
                        ul {
                            @for listed in types.into_values() {
                                li { a href=(links::list_address(listed, &[])) { (listed.listing.title) } }
                            }
                        }
                    }
                }
            }
        }
    };
    page(visitor, "Resources", INDEX, &content)
}
