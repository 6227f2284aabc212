-- Updates lease from 1.8 to 1.9.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.9'" to load this file. \quit
