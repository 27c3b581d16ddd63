-- a table is created, filled, changed and dropped
CREATE TABLE accounts (id int PRIMARY KEY, owner varchar(8) NOT NULL, cents bigint DEFAULT '0');
INSERT INTO accounts VALUES (2, 'bob', 50), (1, 'ada', 100), (-3, 'eve', DEFAULT);
UPDATE accounts SET cents = cents - 30 WHERE id = 1;
DELETE FROM accounts WHERE owner = 'bob';
SELECT * FROM accounts ORDER BY id;
SELECT count(*), sum(cents), min(owner), max(id) FROM accounts;
\echo :ROW_COUNT :SQLSTATE
TRUNCATE accounts;
SELECT * FROM accounts;
DROP TABLE accounts;
SELECT * FROM accounts;

-- each type is printed and aligned
CREATE TABLE kinds (i int, b bigint, o boolean, t text, v varchar(4), c char(4), s timestamp);
INSERT INTO kinds VALUES (-1, 9223372036854775807, true, 'it''s', 'ab', 'ab', '2024-02-29 01:02:03.40');
INSERT INTO kinds DEFAULT VALUES;
\pset null (null)
SELECT * FROM kinds ORDER BY i;
\x
SELECT c || '|', v || '|', i + 1 AS "Next" FROM kinds WHERE o;

-- an error ends the transaction, and COMMIT then rolls back
CREATE TABLE once (id int PRIMARY KEY);
BEGIN;
INSERT INTO once VALUES (1);
INSERT INTO once VALUES (1);
SELECT 1;
COMMIT;
SELECT count(*) FROM once;

-- the statements of one query are one transaction
CREATE TABLE batch (id int PRIMARY KEY);
INSERT INTO batch VALUES (1) \; SELECT * FROM batch \; SELECT 1 / 0 \; INSERT INTO batch VALUES (2);
INSERT INTO batch VALUES (3) \; COMMIT \; INSERT INTO batch VALUES (4) \; SELECT 1 / 0;
INSERT INTO batch VALUES (5) \; BEGIN \; INSERT INTO batch VALUES (6);
ROLLBACK;
INSERT INTO batch VALUES (7) \; COMMIT \; SELEC;
SELECT * FROM batch ORDER BY id;

-- definitions are part of the transaction
CREATE TABLE kept (id int PRIMARY KEY);
INSERT INTO kept VALUES (1);
BEGIN;
TRUNCATE kept;
INSERT INTO kept VALUES (1), (2);
DROP TABLE kept;
CREATE TABLE kept (name text);
SELECT * FROM kept;
ROLLBACK;
SELECT * FROM kept;

-- a read-only transaction refuses writes
CREATE TABLE frozen (id int);
BEGIN READ ONLY;
SELECT * FROM frozen;
INSERT INTO frozen VALUES (1);
ROLLBACK;

-- needless statements give a notice or a warning
COMMIT;
ROLLBACK;
BEGIN;
BEGIN;
END;
DROP TABLE IF EXISTS nowhere;
CREATE TABLE twice (id int);
CREATE TABLE IF NOT EXISTS twice (id int);

-- SET and SHOW agree
SHOW client_encoding;
SHOW DateStyle;
SHOW standard_conforming_strings;
SHOW transaction_isolation;
SET application_name = 'shop';
SHOW application_name;
BEGIN;
SET application_name TO 'undone';
ROLLBACK;
SHOW application_name;
BEGIN;
SET TRANSACTION ISOLATION LEVEL REPEATABLE READ;
SHOW TRANSACTION ISOLATION LEVEL;
SELECT 1;
SET TRANSACTION ISOLATION LEVEL SERIALIZABLE;
ROLLBACK;

-- comments, empty statements and quoted names are read
;
SELECT /* a /* nested */ comment */ 1 AS "a ""b"""; -- the end
SELECT 1+-2, 2*-3, 1--2
;
SELECT 'one'
'two';

-- COPY reads escapes and nulls, and keeps nothing after a bad line
CREATE TABLE copied (id int PRIMARY KEY, note text DEFAULT 'none');
COPY copied FROM STDIN;
1	a\tb\\c\101\x42
2	\N
3	\\N
\.
COPY copied (id) FROM STDIN;
4
\.
COPY copied FROM STDIN;
5	good
six	bad
\.
COPY copied FROM STDIN;
7
\.
COPY copied FROM STDIN;
8	new
1	duplicate
\.
SELECT id, note, note IS NULL FROM copied ORDER BY id;

-- results feed variables, and AUTOCOMMIT can be off
CREATE TABLE counter (id int PRIMARY KEY, n int);
\set AUTOCOMMIT off
INSERT INTO counter VALUES (1, 41);
SELECT n + 1 AS next FROM counter \gset
COMMIT;
UPDATE counter SET n = :next;
SELECT n FROM counter;
ROLLBACK;
SELECT n FROM counter;
