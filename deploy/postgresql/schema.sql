-- The tables of `storage "postgresql"` for the default table = "strongroom". The server creates them at its first start
-- if its user has the privilege. For another table name, replace "strongroom_" here and in grants.sql.
CREATE TABLE strongroom_lead (
  term bigint PRIMARY KEY, holder text NOT NULL, address text NOT NULL, renewed timestamptz NOT NULL,
  backend int NOT NULL, started timestamptz, history uuid NOT NULL, format int NOT NULL
) WITH (fillfactor = 10, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
CREATE TABLE strongroom_log (index bigint PRIMARY KEY, term bigint NOT NULL, data bytea NOT NULL)
  WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, toast.autovacuum_vacuum_scale_factor = 0, toast.autovacuum_vacuum_threshold = 5000);
CREATE TABLE strongroom_states (id bigint PRIMARY KEY, index bigint NOT NULL, term bigint NOT NULL, parts int NOT NULL);
CREATE TABLE strongroom_state (id bigint, part int, data bytea NOT NULL, PRIMARY KEY (id, part))
  WITH (toast.autovacuum_vacuum_scale_factor = 0, toast.autovacuum_vacuum_threshold = 5000);
ALTER TABLE strongroom_log ALTER COLUMN data SET STORAGE EXTERNAL;
ALTER TABLE strongroom_state ALTER COLUMN data SET STORAGE EXTERNAL;
INSERT INTO strongroom_lead VALUES (0, '', '', clock_timestamp(), 0, NULL, gen_random_uuid(), 8);
