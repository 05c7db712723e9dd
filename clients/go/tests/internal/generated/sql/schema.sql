create table t (n int primary key);
