%% The settings of distribution over TLS.
-module(bench_tls).
-export([write_options/1]).

-define(SUBJECT_ALT_NAME, {2, 5, 29, 17}).

%% Writes the file for `-ssl_dist_optfile`, with new certificates by which the nodes verify each other.
write_options([File]) ->
    Key = {key, {namedCurve, secp256r1}},
    Host = {'Extension', ?SUBJECT_ALT_NAME, false, [{dNSName, "localhost"}]},
    Chain = #{
        root => [Key, {digest, sha256}],
        peer => [Key, {digest, sha256}, {extensions, [Host]}]
    },
    #{server_config := Server, client_config := Client} =
        public_key:pkix_test_data(#{server_chain => Chain, client_chain => Chain}),

    Common = [
        {verify, verify_peer},
        {versions, ['tlsv1.3']},
        {ciphers, [ssl:str_to_suite("TLS_AES_128_GCM_SHA256")]}
    ],
    Options = [
        {server, [{fail_if_no_peer_cert, true} | Common ++ Server]},
        {client, Common ++ Client}
    ],
    ok = file:write_file(File, io_lib:format("~w.~n", [Options])),
    halt(0).
