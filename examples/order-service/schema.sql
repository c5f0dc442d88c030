CREATE TABLE orders (
    id text PRIMARY KEY,
    customer text NOT NULL,
    cents bigint NOT NULL
);
