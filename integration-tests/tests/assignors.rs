//! Compares our assignors with the Java client's on the same random groups.

mod assignors {
    pub(crate) mod cases;
    pub(crate) mod oracle;
    pub(crate) mod quality;
}
