-- Updates lease from 1.9 to 1.10.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.10'" to load this file. \quit
