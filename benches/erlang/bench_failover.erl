%% The failover of a `global` name and of a supervisor's remote child, on three nodes.
%% The client says when it is ready, is told once the first server has been killed, and then calls until the second
%% server answers. It prints the wall-clock time of that answer in nanoseconds, and the number of calls that failed.
-module(bench_failover).
-behaviour(supervisor).
-export([run/2, serve/0, start_child/1]).
-export([init/1]).

-define(OWNER, 'server@localhost').
-define(STANDBY, 'server2@localhost').

run(Role, SettlingMs) ->
    Servers = [?OWNER, ?STANDBY],
    [true = net_kernel:connect_node(Server) || Server <- Servers],
    [ok = erpc:call(Node, logger, set_primary_config, [level, none]) || Node <- [node() | Servers]],
    ok = global:sync(),
    Target = start(Role),
    ?OWNER = gen_server:call(Target, home),
    timer:sleep(SettlingMs),

    io:format("ready~n"),
    "killed\n" = io:get_line(""),
    Failures = call_until_moved(Target, 0),
    Answered = os:system_time(nanosecond),
    io:format("~w ~w~n", [Answered, Failures]),
    halt(0).

start(singleton) ->
    Owner = spawn(?OWNER, ?MODULE, serve, []),
    yes = global:register_name(singleton, Owner),
    Client = self(),
    spawn(?STANDBY, fun() -> stand_by(Owner, Client) end),
    {global, singleton};
start(remote_child) ->
    {ok, _} = supervisor:start_link(?MODULE, self()),
    receive {started, Child} -> Child end.

%% After a failed call, the client waits for the successor's message, because polling would take one of the cores.
call_until_moved(Target, Failures) ->
    case catch gen_server:call(Target, home) of
        ?STANDBY -> Failures;
        _ -> receive {started, Successor} -> call_until_moved(Successor, Failures + 1) end
    end.

serve() ->
    receive {'$gen_call', From, home} -> gen_server:reply(From, node()) end,
    serve().

%% Takes the singleton's name once its owner is gone, without waiting until `global` has removed the old entry.
stand_by(Owner, Client) ->
    Monitor = monitor(process, Owner),
    receive {'DOWN', Monitor, _, _, _} -> ok end,
    yes = global:re_register_name(singleton, self()),
    Client ! {started, {global, singleton}},
    serve().

init(Client) ->
    {ok, {#{}, [#{id => remote, start => {?MODULE, start_child, [Client]}}]}}.

%% Starts the child on the first server that is connected.
start_child(Client) ->
    [Node | _] = [Server || Server <- [?OWNER, ?STANDBY], lists:member(Server, nodes())],
    {ok, spawn_link(Node, fun() -> Client ! {started, self()}, serve() end)}.
