-- Schema 5 of starlings-postgres. No build needs it to start.

-- As in schema 1, except that a run which may have begun is dropped together with its number.
create or replace function starlings.redeclare_job(_old starlings.jobs, _new starlings.jobs, _job jsonb) returns void
language plpgsql as $$
begin
  if (_old.schedule, _old.zone) is distinct from (_new.schedule, _new.zone) or _old.due > (_job->>'latest_due')::bigint then
    if _old.state = 0 then
      update starlings.jobs set
        due = _new.due, is_delayed = true, failures = 0,
        runs = (runs + (error is not null or not is_delayed)::integer) % 4294967296
      where id = _old.id;
    else
      update starlings.jobs set due = (_job->>'created_at')::bigint where id = _old.id;
    end if;
  end if;
  update starlings.jobs set
    function = _new.function, priority = _new.priority, schedule = _new.schedule, zone = _new.zone,
    timeout_ms = _new.timeout_ms, failures_max = _new.failures_max, form = _new.form, args = _new.args,
    revision = revision + 1
  where id = _old.id;
end $$;

update starlings.meta set version = 5;
