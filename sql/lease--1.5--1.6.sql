-- Updates lease from 1.5 to 1.6.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.6'" to load this file. \quit
