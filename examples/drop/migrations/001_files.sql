CREATE TABLE files (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    owner TEXT NOT NULL,
    bytes BIGINT NOT NULL
);
