mod statements;
mod sums;
mod forgeries;
mod invoices;
mod margins;
mod register;
mod national;

#[track_caller]
fn rejected<T: std::fmt::Debug>(result: Result<T, impl std::fmt::Display>, reason: &str) {
    let error = result.map_err(|error| error.to_string()).unwrap_err();
    assert!(error.contains(reason), "no {reason:?} in: {error}");
}
