//! Finds a section's nested stanzas and their labels, in each form that HCL and JSON allow.

use tenure_core::hcl::{Block, Item, Node, NodeKind, Word};

use super::Section;
use crate::config::error::ConfigError;
use crate::config::keys::{KeyTable, ValueType};

/// The placeholder table of a stanza before [`Section::with_table`] is called.
const EMPTY_TABLE: KeyTable = KeyTable {
    stanza: "",
    about: "",
    keys: &[],
    unsupported: &[],
};

const NOT_A_STANZA: &str = "must be a stanza: { … }";

impl Section {
    /// Consumes all stanzas named `key`. Accepts `name "label" { }`, `name { }`, `name = { }`, and
    /// the JSON forms `"name": {"label": {…}}`, `"name": [{"label": {…}}]` and `"name": {…}`.
    pub fn stanzas(
        &mut self,
        key: &str,
        labelled: bool,
    ) -> Result<Vec<(String, Section)>, ConfigError> {
        let found = self.take_stanzas(key, labelled, !labelled)?.into_iter();
        let lower = |(kind, section): (String, _)| (kind.to_lowercase(), section);
        Ok(found.map(lower).collect())
    }

    /// Consumes all stanzas that have a type and an optional name, as in `audit "file" "name" { }`.
    /// In JSON the name is a nested key, so `table` must tell it from the stanza's own keys.
    /// [`Self::label`] returns the name.
    ///
    /// # Errors
    /// The value is not a stanza, or has no type.
    pub fn stanzas_with_names(
        &mut self,
        key: &str,
        table: &KeyTable,
    ) -> Result<Vec<(String, Section)>, ConfigError> {
        let mut stanzas = Vec::new();

        for (kind, section) in self.stanzas(key, true)? {
            let has_names = section.labels.is_empty()
                && !section.items.is_empty()
                && section.items.iter().all(|item| is_name(item, table));
            if !has_names {
                stanzas.push((kind, section));
                continue;
            }

            for mut item in section.items {
                item.labels.insert(0, item.key.clone());
                let blocks = item.into_blocks(0).map_err(|error| {
                    self.error_at(self.origin_at(Some(error.at)), key, NOT_A_STANZA)
                })?;

                for block in blocks {
                    let (_, mut named) = self.section(key, false, block);
                    named.name.clone_from(&section.name);
                    stanzas.push((kind.clone(), named));
                }
            }
        }

        Ok(stanzas)
    }

    /// Consumes all labelled stanzas named `key`, preserving the label's case, as in `env_template
    /// "NAME" { }`.
    ///
    /// # Errors
    /// The value is not a stanza, or has no label.
    pub fn named_stanzas(&mut self, key: &str) -> Result<Vec<(String, Section)>, ConfigError> {
        self.take_stanzas(key, true, false)
    }

    /// Consumes all unlabelled stanzas named `key`. Unlike [`Self::stanzas`], it never treats
    /// nested stanzas as JSON-style labels, so it suits `auto_auth { method { … } sink { … } }`.
    ///
    /// # Errors
    /// The value is not a stanza.
    pub fn blocks(&mut self, key: &str) -> Result<Vec<Section>, ConfigError> {
        let found = self.take_stanzas(key, false, false)?.into_iter();
        Ok(found.map(|(_, section)| section).collect())
    }

    /// Like [`Self::blocks`], for a stanza that may appear only once.
    ///
    /// # Errors
    /// The value is not a stanza, or appears more than once.
    pub fn block(&mut self, key: &str) -> Result<Option<Section>, ConfigError> {
        let found = self.blocks(key)?;
        self.at_most_one(key, found.into_iter())
    }

    fn take_stanzas(
        &mut self,
        key: &str,
        labelled: bool,
        allows_optional_label: bool,
    ) -> Result<Vec<(String, Section)>, ConfigError> {
        self.mark_read(key);

        let mut stanzas = Vec::new();
        for (mut item, is_element) in self.take_all(key).into_iter().flat_map(split_list) {
            if labelled {
                type_to_label(&mut item);
            }

            let unlabelled = item.labels.is_empty();
            let empty = matches!(&item.node.kind, NodeKind::Object(items, _) if items.is_empty());
            let problem = if labelled {
                format!("requires a type, such as {key} \"…\" {{ … }}")
            } else {
                NOT_A_STANZA.to_owned()
            };
            let origin = self.origin_at(Some(item.key.at));
            if labelled && unlabelled && empty {
                // Generated files have `[{}]` for a stanza that is turned off.
                if is_element {
                    self.warn(&origin, key, "ignored: the list entry is empty");
                    continue;
                }

                return Err(self.error_at(origin, key, problem));
            }

            // JSON expresses labels as nested objects.
            let has_label =
                labelled || allows_optional_label && unlabelled && contains_only_blocks(&item.node);
            match item.into_blocks(usize::from(has_label)) {
                Ok(blocks) => {
                    let sections = blocks.into_iter();
                    stanzas.extend(sections.map(|block| self.section(key, labelled, block)));
                }
                Err(_) => return Err(self.error_at(origin, key, problem)),
            }
        }

        Ok(stanzas)
    }

    /// Consumes the label after the stanza's type, such as `name` in `audit "file" "name" { }`.
    pub fn label(&mut self) -> Option<String> {
        if self.labels.is_empty() {
            None
        } else {
            Some(self.labels.remove(0).text)
        }
    }

    /// Consumes a stanza that may appear only once.
    pub fn stanza(&mut self, key: &str) -> Result<Option<Section>, ConfigError> {
        let found = self.stanzas(key, false)?.into_iter();
        self.at_most_one(key, found.map(|(_, section)| section))
    }

    fn at_most_one(
        &self,
        key: &str,
        mut found: impl Iterator<Item = Section>,
    ) -> Result<Option<Section>, ConfigError> {
        let first = found.next();
        match found.next() {
            None => Ok(first),
            Some(duplicate) => {
                let problem = format!("only one {key} stanza is allowed");
                Err(self.error_at(duplicate.origin(), key, problem))
            }
        }
    }

    /// Converts a block to a section. Also returns its type label, or an empty string.
    fn section(&self, key: &str, labelled: bool, block: Block) -> (String, Section) {
        let mut labels = block.labels.into_iter();
        let kind = if labelled { labels.next() } else { None };
        let kind = kind.map(|label| label.text);
        let name = match &kind {
            Some(kind) => format!("{key} {kind:?}"),
            None => key.to_owned(),
        };

        let section = Section {
            source: self.source.clone(),
            variables: Vec::new(),
            at: Some(block.at),
            name: self.full_key(&name),
            items: block.items,
            table: &EMPTY_TABLE,
            read_keys: Vec::new(),
            warnings: Vec::new(),
            labels: labels.collect(),
        };
        (kind.unwrap_or_default(), section)
    }
}

/// Returns one item for each element of a list, so that each can have its own form. As for any other
/// key, `null` means unset. Each item comes with whether it was in a list.
fn split_list(item: Item) -> Vec<(Item, bool)> {
    match item.node.kind {
        NodeKind::Null => Vec::new(),
        NodeKind::List(elements, _) => elements
            .into_iter()
            .map(|element| Item {
                key: Word {
                    at: element.node.at,
                    ..item.key.clone()
                },
                labels: item.labels.clone(),
                node: element.node,
                trivia: element.trivia,
            })
            .map(|item| (item, true))
            .collect(),
        _ => vec![(item, false)],
    }
}

fn is_type(item: &Item) -> bool {
    item.key.text.eq_ignore_ascii_case("type") && matches!(item.node.kind, NodeKind::Text(_))
}

/// Rewrites `listener { type = "tcp" … }` as `listener "tcp" { … }`.
fn type_to_label(item: &mut Item) {
    let NodeKind::Object(items, _) = &mut item.node.kind else {
        return;
    };
    if item.labels.is_empty()
        && let Some(at) = items.iter().position(is_type)
        && let NodeKind::Text(label) = items.remove(at).node.kind
    {
        item.labels.push(label);
    }
}

/// Returns whether `node` is a non-empty object whose values are all blocks.
fn contains_only_blocks(node: &Node) -> bool {
    let NodeKind::Object(items, _) = &node.kind else {
        return false;
    };
    !items.is_empty() && items.iter().all(|item| first_body(&item.node).is_some())
}

/// Returns the items of an object, or of the object that starts a list.
fn first_body(node: &Node) -> Option<&[Item]> {
    match &node.kind {
        NodeKind::Object(items, _) => Some(items),
        NodeKind::List(elements, _) => first_body(&elements.first()?.node),
        _ => None,
    }
}

/// Returns whether an item's key is a stanza's name, rather than one of the keys in `table`.
fn is_name(item: &Item, table: &KeyTable) -> bool {
    // A stanza can be named after one of its nested stanzas.
    first_body(&item.node).is_some_and(|body| {
        !is_nested_stanza(item, table) || body.iter().any(|inner| is_nested_stanza(inner, table))
    })
}

fn is_nested_stanza(item: &Item, table: &KeyTable) -> bool {
    let key = table.key(&item.key.text.to_lowercase());
    key.is_some_and(|key| matches!(key.value_type, ValueType::Stanza))
}
