//! Greets visitors and counts them in a replicated store.
use std::{error::Error, io::Write as _};

use wasip2::http::types::{Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam};

use services::wasi::{config, keyvalue};

mod services {
    wit_bindgen::generate!({ world: "services", generate_all });
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn route(path: &str) -> Result<(u16, String)> {
    if path != "/" {
        return Ok((404, "Not found\n".to_owned()));
    }
    let greeting = config::store::get("GREETING")?.unwrap_or_else(|| "Hello".to_owned());
    let visits = keyvalue::atomics::increment(&keyvalue::store::open("default")?, "visits", 1)?;
    println!("visit {visits}");
    Ok((200, format!("{greeting} from Rust! Visits: {visits}\n")))
}

struct App;

wasip2::http::proxy::export!(App);

impl wasip2::exports::http::incoming_handler::Guest for App {
    fn handle(request: IncomingRequest, out: ResponseOutparam) {
        let target = request.path_with_query().unwrap_or_default();
        let path = target.split('?').next().unwrap_or_default();
        let (status, text) = route(path).unwrap_or_else(|error| {
            eprintln!("{path} failed: {error}");
            (500, "Internal server error\n".to_owned())
        });
        if let Err(error) = respond(out, status, &text) {
            eprintln!("cannot send the response: {error}");
        }
    }
}

fn respond(out: ResponseOutparam, status: u16, text: &str) -> Result<()> {
    let headers = Fields::from_list(&[("content-type".into(), "text/plain; charset=utf-8".into())])?;
    let response = OutgoingResponse::new(headers);
    response.set_status_code(status).map_err(|()| "invalid status code")?;
    let body = response.body().expect("the body is taken once");
    ResponseOutparam::set(out, Ok(response));
    let mut stream = body.write().expect("the stream is taken once");
    stream.write_all(text.as_bytes())?;
    stream.blocking_flush()?;
    drop(stream);
    Ok(OutgoingBody::finish(body, None)?)
}
