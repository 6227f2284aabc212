CREATE TABLE after_lease ();
