//! Checks `uniqueItems` with one hash per item, in close to linear time.
//!
//! The validator's own check builds every item as a tree. It also takes quadratic time for items
//! that its hash confuses, such as large integers or arrays that differ only in their nesting.

use std::hash::{BuildHasher, RandomState};

use jsonschema::JsonType;
use jsonschema::json::{Array, Json, JsonNumber, Node, Object};

/// The memory for each item of the array.
pub(super) const ITEM_BYTES: usize = size_of::<u64>();
/// The size up to which the first round hashes an item, and the factor for each further round.
const FIRST_SIZE: usize = 256;
const GROWTH: usize = 8;

/// Different hashes prove that the items differ. Equal ones are confirmed with other random keys,
/// so that even a million different items are taken for equal ones with a probability below 10⁻¹⁵.
pub(super) fn is_unique<'a, F: Json>(array: &impl Array<'a, F, Node = F::Node<'a>>) -> bool {
    array.len() < 2 || (0..2).any(|_| has_distinct_hashes::<F>(array))
}

/// An item that is far larger than all others equals none, and is not read to its end. Otherwise,
/// nested arrays would hash the same data at every level.
fn has_distinct_hashes<'a, F: Json>(array: &impl Array<'a, F, Node = F::Node<'a>>) -> bool {
    let keys = RandomState::new();
    let mut max_size = FIRST_SIZE;
    let mut hashes = Vec::with_capacity(array.len());
    while hashes.len() + 1 < array.len() {
        hashes.clear();
        let hash = |item| {
            let mut size_left = max_size;
            hash::<F>(&item, &keys, &mut size_left)
        };
        hashes.extend(array.elements().filter_map(hash));
        max_size = max_size.saturating_mul(GROWTH);
    }
    hashes.sort_unstable();
    hashes.windows(2).all(|pair| pair[0] != pair[1])
}

/// Returns `None` if the value exceeds `size`, which counts values and the bytes of strings. Equal
/// values have the same size and hash, however they are written. The parser has limited the depth.
fn hash<F: Json>(node: &F::Node<'_>, keys: &RandomState, size: &mut usize) -> Option<u64> {
    *size = size.checked_sub(1)?;
    let kind = node.json_type();
    let content = match kind {
        JsonType::Null => 0,
        JsonType::Boolean => node.as_boolean()?.into(),
        JsonType::Integer | JsonType::Number => hash_number(&node.as_number()?, keys),
        JsonType::String => hash_text(&node.as_string()?, keys, size)?,
        JsonType::Array => node.as_array()?.elements().try_fold(0, |earlier, item| {
            Some(keys.hash_one((earlier, hash::<F>(&item, keys, size)?)))
        })?,
        // A sum does not depend on the order of the members.
        JsonType::Object => node
            .as_object()?
            .members()
            .try_fold(0, |sum, (name, value)| {
                let name = hash_text(name.as_ref(), keys, size)?;
                let member = keys.hash_one((name, hash::<F>(&value, keys, size)?));
                Some(member.wrapping_add(sum))
            })?,
    };
    Some(keys.hash_one((kind as u8, content)))
}

fn hash_text(text: &str, keys: &RandomState, size: &mut usize) -> Option<u64> {
    *size = size.checked_sub(text.len())?;
    Some(keys.hash_one(text))
}

/// `1` equals `1.0`, and two integers differ even if they round to the same float.
fn hash_number(number: &impl JsonNumber, keys: &RandomState) -> u64 {
    let integer = number.as_u64().map(i128::from);
    match (
        integer.or_else(|| number.as_i64().map(i128::from)),
        number.as_f64(),
    ) {
        (Some(integer), _) => keys.hash_one(integer),
        (_, Some(float)) if float.fract() == 0.0 && float.abs() < 1e20 => {
            keys.hash_one(float as i128)
        }
        (_, Some(float)) => keys.hash_one(float.to_bits()),
        (None, None) => keys.hash_one(number.as_str()),
    }
}
