-- Updates lease from 1.6 to 1.7.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.7'" to load this file. \quit
