//! A scripted schema registry on loopback. The tests of this crate and of `consumer-app`, the fuzz
//! targets, the stage benchmarks and the Avro lab include this file, so it depends only on
//! `serde_json`.

#![allow(dead_code, reason = "each program that includes this file uses a part")]

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};

use serde_json::{Value, json};

/// A registry that runs until [`stop`](Self::stop) or the end of the process.
pub(crate) struct Registry {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
    server: JoinHandle<()>,
}

#[derive(Default)]
pub(crate) struct State {
    /// Responses by path and query, or by path alone.
    pub(crate) routes: HashMap<String, Value>,
    /// The headers of each request, by their lower-case names. The values of a repeated header are
    /// joined with commas.
    pub(crate) requests: Vec<HashMap<String, String>>,
    pub(crate) uris: Vec<String>,
    /// The body of each POST.
    pub(crate) posts: Vec<Vec<u8>>,
    /// Responses that replace the next ones.
    pub(crate) failures: Vec<(u16, &'static str)>,
    is_stopped: bool,
}

impl Registry {
    pub(crate) fn empty() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let served = Arc::clone(&state);
        let server = thread::spawn(move || {
            let state = &*served;
            thread::scope(|scope| {
                let streams = listener.incoming().map(Result::unwrap);
                for stream in streams.take_while(|_| !state.lock().unwrap().is_stopped) {
                    scope.spawn(move || serve(&stream, state));
                }
            });
        });
        Self { url, state, server }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Serves a schema by id, as a reference, and under the GUID with the id's numeric value.
    pub(crate) fn add(&self, id: u32, format: &str, schema: &str, references: &[(&str, u32)]) {
        let references = references
            .iter()
            .map(|(name, id)| json!({"name": name, "subject": "a/b", "version": id}));
        let body = json!({"schemaType": format, "schema": schema, "references": Vec::from_iter(references)});
        self.state()
            .routes
            .extend(paths(id).map(|path| (path, body.clone())));
    }

    /// Frees the memory of a schema and of the recorded requests.
    pub(crate) fn forget(&self, id: u32) {
        let mut state = self.state();
        for path in paths(id) {
            state.routes.remove(&path);
        }
        state.requests.clear();
        state.uris.clear();
    }

    /// Waits until the clients have disconnected and the registry's threads have ended.
    pub(crate) fn stop(self) {
        self.state().is_stopped = true;
        // This connection wakes the listener.
        TcpStream::connect(self.url.trim_start_matches("http://")).unwrap();
        self.server.join().unwrap();
    }
}

fn paths(id: u32) -> [String; 3] {
    [
        format!("/schemas/ids/{id}"),
        format!("/schemas/guids/00000000-0000-0000-0000-{id:012x}"),
        format!("/subjects/a%2Fb/versions/{id}"),
    ]
}

/// Responds to the requests of one connection until it closes.
fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let mut lines = reader.by_ref().lines().map_while(Result::ok);
        let request_line = lines.next()?;
        let uri = request_line.split(' ').nth(1)?.to_owned();
        let mut headers = HashMap::<String, String>::new();
        for line in lines.take_while(|line| !line.is_empty()) {
            let (name, value) = line.split_once(": ")?;
            let entry = headers.entry(name.to_ascii_lowercase());
            entry
                .and_modify(|values| *values += &format!(", {value}"))
                .or_insert(value.to_owned());
        }
        let length = headers
            .get("content-length")
            .map_or(Ok(0), |length| length.parse());
        let mut content = vec![0; length.ok()?];
        reader.read_exact(&mut content).ok()?;
        if request_line.starts_with("POST ") {
            state.lock().unwrap().posts.push(content);
        }
        let (status, body) = state.lock().unwrap().respond(uri, headers);
        let response = format!(
            "HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(response.as_bytes()).ok()?;
    }
}

impl State {
    fn respond(&mut self, uri: String, headers: HashMap<String, String>) -> (u16, String) {
        // A request to a proxy has an absolute URI.
        let target = uri
            .strip_prefix("http://")
            .and_then(|rest| rest.get(rest.find('/')?..));
        let path = target.unwrap_or(&uri).split('?').next().unwrap();
        let route = self.routes.get(&uri).or_else(|| self.routes.get(path));
        let response = match (self.failures.pop(), route) {
            (Some((status, body)), _) => (status, body.to_owned()),
            (None, Some(body)) => (200, body.to_string()),
            (None, None) => (404, r#"{"error_code":40403}"#.to_owned()),
        };
        self.requests.push(headers);
        self.uris.push(uri);
        response
    }
}
