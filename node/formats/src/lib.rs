//! What the runner, the volume service and buckets exchange with the client, which links none of them.
//!
//! Other programs use these items through `bocage_container`, `bocage_s3` and `bocage_volume`. The paths in this crate
//! may change in any release.
#![forbid(unsafe_code)]

pub mod exec;
pub mod services;
pub mod bucket;
pub mod rights;
pub mod missing;
pub mod history;

/// A struct literal for a `#[non_exhaustive]` type of another crate. Fields that are left out have their defaults.
#[doc(hidden)]
#[macro_export]
macro_rules! fill {
    ($name:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let mut filled = $name::default();
        $(filled.$field = $crate::fill!(@value $field $($value)?);)*
        filled
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}
