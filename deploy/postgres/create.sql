-- The databases of compose.yaml. PostgreSQL runs this at its first start.
create database orders;
create database stock;
