UPDATE starlings.meta SET oldest_client = 6, durable_format = 2;
INSERT INTO starlings.durable_rows (key, value) VALUES ('\x027075727365730000610000310000', '\xf9ea868d93c5d1cb7c04000101c0');
INSERT INTO starlings.durable_rows (key, value) VALUES ('\x0370757273657300000000000000093f387075727365730000610000310000', '\x');
INSERT INTO starlings.durable_rows (key, value) VALUES ('\x016c61746500006200007075727365730000610000000000000000000200000000', '\x0a746573742e7075727365077265636569766500f0fad390ad340000');
INSERT INTO starlings.states (kind, key, owner, number, form, value) VALUES ('\x707572736573', '\x61', 712990053681326066, 1, 1663342290011160576, '\x01');
SELECT pg_catalog.setval('starlings.row_positions', 2, true);
