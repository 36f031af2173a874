%% Mnesia with a table in the memory of three nodes. Each caller reads and writes a row of its own.
%% `transaction` is its fastest: it returns once the other copies are prepared, and does not wait for their commit.
-module(bench_tables).
-export([run/2]).

-define(SERVERS, ['server@localhost', 'server2@localhost']).

run(Callers, Count) ->
    [true = net_kernel:connect_node(Server) || Server <- ?SERVERS],
    Nodes = [node() | ?SERVERS],
    [ok = erpc:call(Node, mnesia, start, []) || Node <- Nodes],
    {ok, [_, _]} = mnesia:change_config(extra_db_nodes, ?SERVERS),
    {atomic, ok} = mnesia:create_table(account, [{ram_copies, Nodes}, {attributes, [key, count, payload]}]),
    Keys = lists:seq(1, Callers),
    [ok = mnesia:dirty_write({account, Key, 0, binary:copy(<<1>>, 64)}) || Key <- Keys],
    Start = bench:now_us(),
    Monitors = [spawn_monitor(fun() -> add(Key, Count div Callers) end) || Key <- Keys],
    [receive {'DOWN', Monitor, _, _, Reason} -> normal = Reason end || {_, Monitor} <- Monitors],
    Rate = bench:rate(Count, Start),
    Count = lists:sum([element(3, hd(mnesia:dirty_read(account, Key))) || Key <- Keys]),
    Rate.

add(_, 0) ->
    ok;
add(Key, Times) ->
    {atomic, ok} = mnesia:transaction(fun() ->
        [{account, Key, Count, Payload}] = mnesia:read(account, Key, write),
        mnesia:write({account, Key, Count + 1, Payload})
    end),
    add(Key, Times - 1).
