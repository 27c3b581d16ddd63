-- syntax
SELEC 1
SELECT * FROM
SELECT * FROM {table} WHERE
SELECT {integer} + FROM {table}
SELECT ({integer} FROM {table}
SELECT 'open FROM {table}
SELECT * FROM {table} ORDER {column}
SELECT * FROM {table} WHERE {integer} IN ()
SELECT * FROM {table} WHERE {integer} BETWEEN 1
SELECT 1 < 2 < 3
SELECT *
INSERT INTO {table} ({column}) VALUES (NULL, NULL)
INSERT INTO {table} ({column}) VALUES (DEFAULT), (DEFAULT, DEFAULT)
INSERT INTO {table} VALUES (NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)
INSERT INTO {table} ({column}) VALUES (DEFAULT) ON CONFLICT DO UPDATE SET {column} = DEFAULT
UPDATE {table} SET {column} = DEFAULT, {column} = DEFAULT
UPDATE {table} WHERE true

-- names
SELECT * FROM nowhere
SELECT nowhere.{column} FROM {table}
SELECT {table}.{column} FROM {table} AS renamed
SELECT nothing FROM {table}
SELECT {table}.nothing FROM {table}
SELECT "ID" FROM {table}
SELECT {column} AS renamed FROM {table} WHERE renamed IS NULL
SELECT * FROM {table} WHERE false AND nothing
SELECT * FROM {table} ORDER BY nothing
SELECT 1 AS twice, {column} AS twice FROM {table} ORDER BY twice
INSERT INTO nowhere VALUES (1)
INSERT INTO {table} (nothing) VALUES (1)
INSERT INTO {table} ({column}) VALUES ({column})
INSERT INTO {table} ({column}, {column}) VALUES (DEFAULT, DEFAULT)
INSERT INTO {table} ({column}) VALUES (DEFAULT) ON CONFLICT (nothing) DO NOTHING
UPDATE nowhere SET a = 1
UPDATE {table} SET nothing = 1
UPDATE {table} SET {column} = excluded.{column}
DELETE FROM nowhere
DELETE FROM {table} WHERE nothing
TRUNCATE {table}, nowhere
DROP TABLE {table}, nowhere

-- definitions
CREATE TABLE {table} (a int)
CREATE TABLE IF NOT EXISTS {table} (other int)
CREATE TABLE bad (a int, A text)
CREATE TABLE bad (a int PRIMARY KEY, b int PRIMARY KEY)
CREATE TABLE bad (a int, PRIMARY KEY (b))
CREATE TABLE bad (a int, PRIMARY KEY (a, a))
CREATE TABLE bad (a varchar(0))
CREATE TABLE bad (a int DEFAULT 'x')
CREATE TABLE bad (a int DEFAULT true)
CREATE TABLE bad (a int NULL NOT NULL)

-- types
SELECT {integer} + {boolean} FROM {table}
SELECT {string} * {integer} FROM {table}
SELECT {timestamp} % {integer} FROM {table}
SELECT - {string} FROM {table}
SELECT {integer} || {integer} FROM {table}
SELECT {boolean} || {timestamp} FROM {table}
SELECT {integer} = {string} FROM {table}
SELECT {boolean} < {integer} FROM {table}
SELECT {timestamp} >= {integer} FROM {table}
SELECT {string} = {timestamp} FROM {table}
SELECT {integer} IN (1, true) FROM {table}
SELECT {string} BETWEEN 1 AND 2 FROM {table}
SELECT NOT {integer} FROM {table}
SELECT {boolean} AND {string} FROM {table}
SELECT {integer} IS TRUE FROM {table}
SELECT NULL + NULL
SELECT '1' + '2'
SELECT * FROM {table} WHERE {integer}
SELECT * FROM {table} WHERE {integer} = 'one'
SELECT * FROM {table} WHERE {integer} < '99999999999999999999'
SELECT * FROM {table} WHERE {boolean} = 'maybe'
SELECT * FROM {table} WHERE {timestamp} > 'soon'
SELECT * FROM {table} WHERE {timestamp} > '2023-02-29'
DELETE FROM {table} WHERE {string}
DELETE FROM {table} WHERE 'maybe'

-- aggregates, order and limit
SELECT sum({string}) FROM {table}
SELECT sum({timestamp}) FROM {table}
SELECT max({boolean}) FROM {table}
SELECT min({column}, {column}) FROM {table}
SELECT {column}, count(*) FROM {table}
SELECT count(*) FROM {table} ORDER BY {column}
SELECT max(count(*)) FROM {table}
SELECT * FROM {table} WHERE count(*) > 0
SELECT {column} FROM {table} ORDER BY 2
SELECT {column} FROM {table} ORDER BY 0
SELECT {column} FROM {table} ORDER BY 'a'
SELECT DISTINCT 1 FROM {table} ORDER BY {column}
SELECT * FROM {table} LIMIT -1
SELECT * FROM {table} LIMIT 'all'
SELECT * FROM {table} LIMIT true
