#!/usr/bin/env bash
# An ACP agent without a model. It writes a draft, and finishes it once a person permits that.
set -eu
send() { echo "{\"jsonrpc\":\"2.0\",$1}"; }
call='"toolCall":{"toolCallId":"1","kind":"execute","title":"mv draft finished"}'
options='"options":[{"kind":"allow_once","optionId":"yes"},{"kind":"reject_once","optionId":"no"}]'
answer='"sessionUpdate":"agent_message_chunk","content":{"type":"text","text":"Finished"}'

while read -r line; do
  id=$(grep -oP '"id":\d+' <<<"$line") || continue
  case $line in
    *'"initialize"'*) send "$id"',"result":{"protocolVersion":1,"agentCapabilities":{"loadSession":true}}' ;;
    *'"session/new"'*)
      touch draft ~/conversation
      echo started >>/srv/agent
      send "$id"',"result":{"sessionId":"one"}'
      ;;
    *'"session/load"'*)
      test -e ~/conversation
      echo continued >>/srv/agent
      send "$id"',"result":{}'
      ;;
    *'"session/prompt"'*)
      prompt=$id
      send '"id":0,"method":"session/request_permission","params":{'"$call,$options}"
      ;;
    *'"yes"'*)
      mv draft finished
      send '"method":"session/update","params":{"update":{'"$answer}}"
      send "$prompt"',"result":{"stopReason":"end_turn"}'
      ;;
    *) send "$prompt"',"result":{"stopReason":"cancelled"}' ;;
  esac
done
