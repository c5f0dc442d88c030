//! Compiles a writer's schema, or a writer's and a reader's, into the nodes that the decoder
//! follows. This is the specification's schema resolution. Types that do not match become a node
//! that fails, because a record that selects another branch of a union can still be read.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::mem::discriminant;
use std::ops::Index;
use std::sync::Arc;

use super::types::{self, Logical, Type, TypeId, Types, simple_name};

pub(super) struct Plan(Box<[Node]>);

#[derive(Clone, Copy)]
pub(super) struct NodeId(usize);

/// How to read one value, and what to present it as.
#[repr(u8)] // A plain tag is faster to match than a niche.
pub(super) enum Node {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    IntegerAsFloat,
    IntegerAsDouble,
    FloatAsDouble,
    Text(Length),
    Bytes(Length),
    Uuid(Length),
    /// Holds the scale, unless the data has it.
    Decimal(Length, Option<u32>),
    Enum(Box<[Symbol]>),
    Record(Box<[Field]>),
    Array(NodeId),
    Map(NodeId),
    /// The writer's type is a union.
    Union(Box<[Branch]>),
    /// Only the reader's type is a union.
    Branch(Box<Branch>),
    Mismatch(Box<str>),
}

#[derive(Clone, Copy)]
pub(super) enum Length {
    Prefixed,
    Fixed(usize),
    /// Confluent's serializers omit the length of top-level bytes.
    Rest,
}

pub(super) enum Symbol {
    Known(Box<str>),
    /// The reader lacks this symbol of the writer, and has no default.
    Unknown,
}

pub(super) struct Field {
    pub(super) name: Box<str>,
    pub(super) node: NodeId,
    pub(super) source: Source,
}

pub(super) enum Source {
    Data,
    /// The next field reads the same data, through an alias.
    Shared,
    Default(Arc<[u8]>),
    /// The reader lacks this field.
    Dropped,
}

pub(super) struct Branch {
    /// Never a union.
    pub(super) node: NodeId,
    /// Present if the reader's type is a union.
    pub(super) label: Option<Label>,
}

pub(super) struct Label {
    pub(super) name: Box<str>,
    /// The value is not null, and the union has another type besides null.
    pub(super) is_choice: bool,
}

impl Plan {
    pub(super) const ROOT: NodeId = NodeId(0);

    pub(super) fn compile(writer: &Types, reader: Option<&Types>) -> Self {
        let mut compiler = Compiler {
            writer,
            reader: reader.unwrap_or(writer),
            ids: HashMap::new(),
            pairs: Vec::new(),
        };
        let written = TypeRef(Side::Writer, writer.root);
        let wanted = reader.map_or(written, |reader| TypeRef(Side::Reader, reader.root));
        compiler.id(written, wanted);
        // Each node appends the pairs that it refers to, so a long chain of types needs no
        // recursion.
        let mut nodes = Vec::new();
        while let Some(&(written, wanted)) = compiler.pairs.get(nodes.len()) {
            nodes.push(compiler.node(written, wanted));
        }
        Self(nodes.into())
    }
}

impl Index<NodeId> for Plan {
    type Output = Node;

    #[inline]
    fn index(&self, id: NodeId) -> &Node {
        &self.0[id.0]
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Side {
    Writer,
    Reader,
}

/// A type in one of the two schemas. A dropped field pairs a writer's type with itself, and a
/// default a reader's.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct TypeRef(Side, TypeId);

impl TypeRef {
    const fn child(self, id: TypeId) -> Self {
        Self(self.0, id)
    }
}

struct Compiler<'a> {
    writer: &'a Types,
    reader: &'a Types,
    ids: HashMap<(TypeRef, TypeRef), NodeId>,
    /// The written and the wanted type of each node.
    pairs: Vec<(TypeRef, TypeRef)>,
}

impl<'a> Compiler<'a> {
    fn at(&self, TypeRef(side, id): TypeRef) -> &'a Type {
        match side {
            Side::Writer => &self.writer[id],
            Side::Reader => &self.reader[id],
        }
    }

    fn id(&mut self, written: TypeRef, wanted: TypeRef) -> NodeId {
        *self.ids.entry((written, wanted)).or_insert_with(|| {
            self.pairs.push((written, wanted));
            NodeId(self.pairs.len() - 1)
        })
    }

    fn node(&mut self, written: TypeRef, wanted: TypeRef) -> Node {
        let from = self.at(written);
        let to = self.at(wanted);
        match (from, to) {
            (Type::Union(branches), _) => {
                let is_choice = self.is_choice(wanted);
                let branches = branches.iter().map(|id| {
                    let branch = written.child(*id);
                    let target = if written == wanted {
                        Some(branch)
                    } else {
                        self.target(branch, wanted)
                    };
                    self.branch(branch, wanted, target, is_choice)
                });
                Node::Union(branches.collect())
            }
            (_, Type::Union(_)) => match self.target(written, wanted) {
                None => mismatch(from, "a union without that type"),
                target => {
                    let is_choice = self.is_choice(wanted);
                    Node::Branch(Box::new(self.branch(written, wanted, target, is_choice)))
                }
            },
            _ if fit(from, to).is_none() => mismatch(from, to),
            (Type::Record { fields: from, .. }, Type::Record { fields: to, .. }) => {
                self.record((written, from), (wanted, to))
            }
            (Type::Array(from), Type::Array(to)) => {
                Node::Array(self.id(written.child(*from), wanted.child(*to)))
            }
            (Type::Map(from), Type::Map(to)) => {
                Node::Map(self.id(written.child(*from), wanted.child(*to)))
            }
            (
                Type::Enum { symbols: from, .. },
                Type::Enum {
                    symbols, default, ..
                },
            ) => {
                let known = HashSet::<_>::from_iter(symbols);
                let symbols = from.iter().map(|symbol| {
                    match known.get(symbol).copied().or(default.as_ref()) {
                        Some(known) => Symbol::Known(known.as_str().into()),
                        None => Symbol::Unknown,
                    }
                });
                Node::Enum(symbols.collect())
            }
            (Type::Null, _) => Node::Null,
            (Type::Boolean, _) => Node::Boolean,
            (Type::Int(_) | Type::Long(_), Type::Float) => Node::IntegerAsFloat,
            (Type::Int(_) | Type::Long(_), Type::Double) => Node::IntegerAsDouble,
            (Type::Int(_), _) => Node::Int,
            (Type::Long(_), _) => Node::Long,
            (Type::Float, Type::Double) => Node::FloatAsDouble,
            (Type::Float, _) => Node::Float,
            (Type::Double, _) => Node::Double,
            (Type::Fixed { size, .. }, _) => binary(from, to, Length::Fixed(*size)),
            (Type::Bytes(_), _) if written == TypeRef(Side::Writer, self.writer.root) => {
                binary(from, to, Length::Rest)
            }
            _ => binary(from, to, Length::Prefixed),
        }
    }

    fn is_choice(&self, place: TypeRef) -> bool {
        let Type::Union(branches) = self.at(place) else {
            return false;
        };
        let is_value = |id: &&TypeId| !matches!(self.at(place.child(**id)), Type::Null);
        branches.iter().filter(is_value).nth(1).is_some()
    }

    /// The first of the branches that fit best, if `wanted` is a union.
    fn target(&self, written: TypeRef, wanted: TypeRef) -> Option<TypeRef> {
        let Type::Union(branches) = self.at(wanted) else {
            return None;
        };
        let fitting = branches.iter().filter_map(|id| {
            let branch = wanted.child(*id);
            Some((fit(self.at(written), self.at(branch))?, branch))
        });
        Some(fitting.min_by_key(|(fit, _)| *fit)?.1)
    }

    fn branch(
        &mut self,
        written: TypeRef,
        wanted: TypeRef,
        target: Option<TypeRef>,
        is_choice: bool,
    ) -> Branch {
        Branch {
            node: self.id(written, target.unwrap_or(wanted)),
            label: target.map(|target| Label {
                name: self.at(target).label().into(),
                is_choice: is_choice && !matches!(self.at(target), Type::Null),
            }),
        }
    }

    /// Lists the fields in the writer's order, and then the defaults.
    fn record(
        &mut self,
        (written, from): (TypeRef, &[types::Field]),
        (wanted, to): (TypeRef, &[types::Field]),
    ) -> Node {
        let positions: HashMap<_, _> = from.iter().map(|field| &field.name).zip(0..).collect();
        let mut targets = vec![Vec::new(); from.len()];
        let mut defaults = Vec::new();
        for field in to {
            let mut names = std::iter::once(&field.name).chain(&field.aliases);
            let position: Option<&usize> = names.find_map(|name| positions.get(name));
            let own = wanted.child(field.of);
            match (position, &field.default) {
                (Some(position), _) => targets[*position].push(field),
                (None, Some(default)) => defaults.push(Field {
                    name: field.name.as_str().into(),
                    node: self.id(own, own),
                    source: Source::Default(Arc::clone(default)),
                }),
                (None, None) => {
                    let name = &field.name;
                    let message = format!(
                        "the writer lacks the field {name}, and the reader has no default; add one"
                    );
                    return Node::Mismatch(message.into());
                }
            }
        }
        let mut fields = Vec::new();
        for (field, targets) in from.iter().zip(targets) {
            let own = written.child(field.of);
            if targets.is_empty() {
                fields.push(Field {
                    name: field.name.as_str().into(),
                    node: self.id(own, own),
                    source: Source::Dropped,
                });
            }
            for (count, target) in (1..).zip(&targets) {
                fields.push(Field {
                    name: target.name.as_str().into(),
                    node: self.id(own, wanted.child(target.of)),
                    source: if count == targets.len() {
                        Source::Data
                    } else {
                        Source::Shared
                    },
                });
            }
        }
        fields.append(&mut defaults);
        Node::Record(fields.into())
    }
}

fn mismatch(written: &Type, wanted: impl fmt::Display) -> Node {
    Node::Mismatch(format!("the reader schema has {wanted} where the writer has {written}").into())
}

/// The node for bytes, a fixed or a string.
fn binary(written: &Type, wanted: &Type, length: Length) -> Node {
    match (written, wanted, wanted.logical()) {
        (Type::String(_), _, Some(Logical::Uuid)) => Node::Text(length),
        (Type::Bytes(Some(Logical::Uuid)), Type::String(_), _) => Node::Uuid(length),
        (_, Type::String(_), _) => Node::Text(length),
        (_, _, Some(Logical::Uuid)) => Node::Uuid(length),
        (_, _, Some(Logical::Decimal { scale, .. })) => Node::Decimal(length, Some(scale)),
        (_, _, Some(Logical::BigDecimal)) => Node::Decimal(length, None),
        (_, _, Some(Logical::Time(_)) | None) => Node::Bytes(length),
    }
}

/// How well a reader's type matches a writer's, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Exact,
    Equivalent,
    Promoted,
}

fn fit(written: &Type, wanted: &Type) -> Option<Fit> {
    // Unlike Java, never read a number at another scale or in another unit.
    if let (Some(one), Some(other)) = (written.logical(), wanted.logical())
        && !one.has_meaning_of(other)
    {
        return None;
    }
    match (written, wanted) {
        (Type::Int(_), Type::Long(_))
        | (Type::Int(_) | Type::Long(_), Type::Float)
        | (Type::Int(_) | Type::Long(_) | Type::Float, Type::Double)
        | (Type::String(_), Type::Bytes(None | Some(Logical::Uuid)))
        | (Type::Bytes(None | Some(Logical::Uuid)), Type::String(_)) => return Some(Fit::Promoted),
        (Type::Fixed { size, .. }, Type::Fixed { size: other, .. }) if size != other => {
            return None;
        }
        _ if discriminant(written) != discriminant(wanted) => return None,
        _ => {}
    }
    match written.name().zip(wanted.name()) {
        Some((from, to)) if from.full == to.full => Some(Fit::Exact),
        Some((from, to)) => {
            let name = simple_name(&from.full);
            let is_alias = to.aliases.iter().any(|alias| alias == name);
            (is_alias || simple_name(&to.full) == name).then_some(Fit::Equivalent)
        }
        None if written.logical() == wanted.logical() => Some(Fit::Exact),
        None => Some(Fit::Equivalent),
    }
}
