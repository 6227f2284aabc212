-- Updates lease from 1.11 to 1.12.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.12'" to load this file. \quit
