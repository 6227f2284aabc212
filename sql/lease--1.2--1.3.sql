-- Updates lease from 1.2 to 1.3.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.3'" to load this file. \quit
