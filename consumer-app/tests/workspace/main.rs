//! The rules for the workspace as a whole.

mod layers;
mod version;
