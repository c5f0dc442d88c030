//! The validator's view of JSON text, with our own check for `uniqueItems`. Everything else is
//! delegated.
//!
//! A custom keyword could replace that check too, but the validator copies the whole array into
//! each of its errors.

use std::borrow::Cow;

use jsonschema::JsonType;
use jsonschema::json::{Array, Json, JsonText, JsonTextNode, Node, NodeIdentity, Object};
use jsonschema_value::LazyInstance;
use serde_json::{Number, Value};

use super::unique;

pub(super) struct Text;

type InnerObject<'a> = <JsonTextNode<'a> as Node<'a, JsonText>>::Object;
type InnerArray<'a> = <JsonTextNode<'a> as Node<'a, JsonText>>::Array;

pub(super) struct Members<'a>(InnerObject<'a>);
pub(super) struct Items<'a>(InnerArray<'a>);

impl Json for Text {
    type Node<'a> = JsonTextNode<'a>;
    type PreparedKey = String;
    type StringBuffer = <JsonText as Json>::StringBuffer;

    const KEYS_PER_LOOKUP: usize = JsonText::KEYS_PER_LOOKUP;
    const MEMBERS_PER_PROPERTY: usize = JsonText::MEMBERS_PER_PROPERTY;
    const ACYCLIC: bool = JsonText::ACYCLIC;

    fn prepare_key(key: &str) -> String {
        JsonText::prepare_key(key)
    }

    fn with_string_node<T>(
        buffer: &mut Self::StringBuffer,
        string: &str,
        then: impl FnOnce(Self::Node<'_>) -> T,
    ) -> T {
        JsonText::with_string_node(buffer, string, then)
    }
}

macro_rules! delegate {
    ($($method:ident($($argument:ident: $type:ty),*) -> $result:ty;)+) => {$(
        #[inline]
        fn $method(&self, $($argument: $type),*) -> $result {
            <Self as Node<'a, JsonText>>::$method(self, $($argument),*)
        }
    )+};
}

impl<'a> Node<'a, Text> for JsonTextNode<'a> {
    type Object = Members<'a>;
    type Array = Items<'a>;
    type Number = Number;

    fn as_object(&self) -> Option<Members<'a>> {
        <Self as Node<'a, JsonText>>::as_object(self).map(Members)
    }

    fn as_array(&self) -> Option<Items<'a>> {
        <Self as Node<'a, JsonText>>::as_array(self).map(Items)
    }

    delegate! {
        as_string() -> Option<Cow<'a, str>>;
        as_number() -> Option<Number>;
        as_boolean() -> Option<bool>;
        is_null() -> bool;
        is_number() -> bool;
        is_string() -> bool;
        json_type() -> JsonType;
        string_length() -> Option<u64>;
        equals_value(expected: &Value) -> bool;
        to_value() -> Cow<'a, Value>;
        lazy_value() -> LazyInstance<'a>;
        identity() -> Option<NodeIdentity>;
    }
}

impl<'a> Object<'a, Text> for Members<'a> {
    type Node = JsonTextNode<'a>;
    type MemberName = Cow<'a, str>;
    type MembersIter = <InnerObject<'a> as Object<'a, JsonText>>::MembersIter;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn get(&self, key: &String) -> Option<Self::Node> {
        self.0.get(key)
    }

    fn members(&self) -> Self::MembersIter {
        self.0.members()
    }
}

impl<'a> Array<'a, Text> for Items<'a> {
    type Node = JsonTextNode<'a>;
    type ElementsIter = <InnerArray<'a> as Array<'a, JsonText>>::ElementsIter;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        self.0.elements()
    }

    fn is_unique(&self) -> bool {
        unique::is_unique::<Text>(self)
    }
}
