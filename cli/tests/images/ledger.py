"""POST /STORE/ID commits a row, and GET /STORE checks the database and lists its rows."""

import contextlib
import http.server
import socketserver
import sqlite3
import threading

import psycopg2

locks = {store: threading.Lock() for store in ("delete", "wal", "postgres")}
databases = {"postgres": psycopg2.connect(host="db", dbname="postgres")}
databases["postgres"].autocommit = True
for mode in ("delete", "wal"):
    databases[mode] = sqlite3.connect(f"/data/{mode}.db", isolation_level=None, check_same_thread=False)
    databases[mode].executescript(f"pragma journal_mode={mode}; pragma synchronous=full")


def execute(store, statement):
    with locks[store], contextlib.closing(databases[store].cursor()) as cursor:
        cursor.execute(statement)
        return [str(row[0]) for row in cursor] if cursor.description else []


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        _, store, row = self.path.split("/")
        self.answer(execute(store, f"insert into rows values ({int(row)}, '{row * 200}')"))

    def do_GET(self):
        store = self.path[1:] or "wal"
        assert store == "postgres" or execute(store, "pragma integrity_check") == ["ok"]
        self.answer(execute(store, "select id from rows"))

    def answer(self, lines):
        body = "\n".join(lines).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


for name in databases:
    execute(name, "create table if not exists rows (id bigint primary key, body text)")
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 8080), Handler).serve_forever()
