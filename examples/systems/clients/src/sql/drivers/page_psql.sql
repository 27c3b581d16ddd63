-- \dt, \di and \d list the relations
\dt
CREATE TABLE cities (id serial PRIMARY KEY, name text UNIQUE);
CREATE TABLE "Rivers" (name text);
CREATE TABLE coasts ();
\dt
\dt c*
\dt public.c?ties
\dt other.*
\di
\d
DROP TABLE cities;
\dt

-- \d shows columns, indexes and foreign keys
CREATE TABLE cities (id bigserial PRIMARY KEY, name varchar(80) NOT NULL UNIQUE, country char(2) DEFAULT 'NO', twin bigint REFERENCES cities);
CREATE TABLE "Readings" (city varchar(80) REFERENCES cities (name), day date DEFAULT CURRENT_DATE, "order" int DEFAULT 1, rain real, low numeric(4, 1), PRIMARY KEY (city, day));
CREATE TABLE plain (a time, b timestamptz DEFAULT now(), c bytea, d uuid, e float8, f boolean DEFAULT true);
CREATE INDEX ON "Readings" ("order", rain);
CREATE UNIQUE INDEX by_country ON cities (country, name);
\d cities
\d "Readings"
\d public.plain
DROP TABLE "Readings";
DROP INDEX by_country;
\d cities

-- \copy writes and reads text and CSV
CREATE TABLE readings (id serial PRIMARY KEY, city text, day date, rain real, raw bytea);
INSERT INTO readings (city, day, rain, raw) VALUES ('Oslo, "Norway"', '2024-02-29', 0.25, '\x00'), (E'two\nlines\t\\', NULL, NULL, ''), ('', '1999-12-31', -1e10, NULL);
\copy readings TO 'readings.txt'
\copy readings (city, day) TO 'readings.csv' WITH CSV HEADER
\copy (SELECT city, rain FROM readings ORDER BY id) TO STDOUT WITH (FORMAT csv, DELIMITER ';', NULL 'none')
\! cat readings.txt readings.csv
DELETE FROM readings;
\copy readings FROM 'readings.txt'
\copy readings (city, day) FROM 'readings.csv' WITH (FORMAT csv, HEADER)
\copy readings FROM 'readings.txt'
\pset null (null)
SELECT * FROM readings ORDER BY id;

-- databases have their own tables
CREATE TABLE users (name text);
INSERT INTO users VALUES ('ada');
CREATE DATABASE second;
\set QUIET on
\connect second
DROP TABLE IF EXISTS users;
\dt
\connect first_page
DROP DATABASE second;
SELECT * FROM users;
