-- The tests of the outbox load this zone into MariaDB or MySQL. Its clocks go back an hour at the Unix time 1900000000.
insert ignore into time_zone values (9000, 'N');
insert ignore into time_zone_name values ('Autumn', 9000);
insert ignore into time_zone_transition_type values (9000, 0, 7200, 1, 'SUMMER'), (9000, 1, 3600, 0, 'WINTER');
insert ignore into time_zone_transition values (9000, 0, 0), (9000, 1900000000, 1);
