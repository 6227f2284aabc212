-- The tables of the programs that doc/requests.md shows. No constraint hides a second payment.
CREATE TABLE payments (order_id integer NOT NULL);
CREATE INDEX ON payments (order_id);
CREATE TABLE accounts (id integer PRIMARY KEY, balance integer NOT NULL);
CREATE TABLE deliveries (event text NOT NULL);
