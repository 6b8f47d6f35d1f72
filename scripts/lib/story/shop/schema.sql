CREATE TABLE products (id integer PRIMARY KEY, name text NOT NULL, cents integer NOT NULL);
INSERT INTO products SELECT n, 'Product ' || n, 500 + n * 37 % 4500 FROM generate_series(1, 500) n;

CREATE TABLE orders (id text PRIMARY KEY, product integer NOT NULL REFERENCES products, placed timestamptz NOT NULL DEFAULT now());

-- Last year's sales, from which the bestsellers are computed.
CREATE TABLE sales AS
SELECT 1 + floor(500 * random() ^ 2)::integer AS product, 1 + n % 3 AS quantity, current_date - n % 365 AS day
FROM generate_series(1, 150000) n;

ANALYZE products, sales;
